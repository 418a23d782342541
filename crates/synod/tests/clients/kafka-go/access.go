package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"
)

// access checks the rights that partitions/kafka_clients/access.rs grants to ann.
func access(authority string) {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(must(os.ReadFile(authority)))
	secure := kgo.DialTLSConfig(&tls.Config{RootCAs: roots})
	login := func(user, password string) kgo.Opt {
		return kgo.SASL(plain.Auth{User: user, Pass: password}.AsMechanism())
	}
	asAnn := func(more ...kgo.Opt) *kgo.Client { return client(append(more, secure, login("ann", "a"))...) }
	root, ann := client(secure, login("root", "r")), asAnn()
	admin = kadm.NewClient(root)
	for _, topic := range []string{"prices", "secret"} {
		create(topic, 1)
		ok(send(root, topic, 1, span(0, 5000)...))
	}

	fails(client(secure, login("ann", "r")).Ping(ctx), kerr.SaslAuthenticationFailed)
	for _, stranger := range []*kgo.Client{client(secure), client(login("ann", "a"))} {
		limited, cancel := context.WithTimeout(ctx, time.Second)
		topics, _ := kadm.NewClient(stranger).ListTopics(limited)
		same(len(topics), 0)
		cancel()
	}

	admin = kadm.NewClient(ann)
	denied := kerr.TopicAuthorizationFailed
	for _, topic := range []string{"log", "ann.own"} {
		create(topic, 1)
		ok(send(ann, topic, 1, 1, 2))
	}
	fails(errorOf(admin.CreateTopic(ctx, 1, -1, nil, "other")), denied)
	fails(send(asAnn(kgo.AllowAutoTopicCreation()), "other", 1, 1), denied)
	same(must(admin.ListTopics(ctx)).Names(), []string{"ann.own", "log", "prices"})
	for _, topic := range []string{"prices", "secret"} {
		fails(send(asAnn(), topic, 1, 1), denied)
	}
	for _, topic := range []string{"log", "secret"} {
		partition := map[string]map[int32]kgo.Offset{topic: {0: kgo.NewOffset().At(0)}}
		fails(asAnn(kgo.ConsumePartitions(partition)).PollFetches(ctx).Err(), denied)
	}

	reader := asAnn(kgo.ConsumeTopics("prices"), kgo.ConsumerGroup("ann"))
	same(values(poll(reader, 5000)), span(0, 5000))
	ok(reader.CommitUncommittedOffsets(ctx))
	same(committed("ann"), 5000)
	outsider := asAnn(kgo.ConsumeTopics("prices"), kgo.ConsumerGroup("other"))
	fails(outsider.PollFetches(ctx).Err(), kerr.GroupAuthorizationFailed)

	writer := asAnn(kgo.TransactionalID("ann"))
	ok(writer.BeginTransaction())
	ok(send(writer, "log", 1, 3))
	ok(writer.EndTransaction(ctx, kgo.TryCommit))
	fails(asAnn(kgo.TransactionalID("other")).BeginTransaction(), kerr.TransactionalIDAuthorizationFailed)

	for topic, want := range map[string]error{"ann.own": nil, "log": denied, "prices": denied} {
		fails(setRetention(admin, topic), want)
		fails(deleteRecords(admin, topic, 1), want)
		fails(must(admin.UpdatePartitions(ctx, 2, topic)).Error(), want)
		fails(errorOf(admin.DeleteTopic(ctx, topic)), want)
	}
	same(must(kadm.NewClient(root).ListTopics(ctx)).Names(), []string{"log", "prices", "secret"})
	same(values(read("log", 3, secure, login("root", "r"))), []int{1, 2, 3})
}

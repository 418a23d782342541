// What Consul's own client must be able to do. Its argument is the address of a node.
package main

import (
	"fmt"
	"os"
	"reflect"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/consul/api"
)

func main() {
	client := must(api.NewClient(&api.Config{Address: os.Args[1], Scheme: "http"}))
	agent(client)
	catalog(client)
	keys(client)
	lock(client)
	semaphore(client)
	fmt.Println("all held")
}

func agent(client *api.Client) {
	agent, health := client.Agent(), client.Health()
	same(must(agent.NodeName()), "synod")
	same(must(agent.Members(false))[0].Name, "n1")
	same(must(client.Status().Peers()), []string{must(client.Status().Leader())})
	addresses := map[string]api.ServiceAddress{"lan_ipv4": {Address: "127.0.0.2", Port: 1}}
	web := &api.AgentServiceRegistration{
		ID: "web1", Name: "web", Port: 80, Tags: []string{"a", "b"}, TaggedAddresses: addresses,
		Meta: map[string]string{"My_Key": "v"}, Weights: &api.AgentWeights{Passing: 5, Warning: 2},
		Check: &api.AgentServiceCheck{TTL: "10m"},
	}
	check(agent.ServiceRegister(web))
	found, meta, err := health.Service("web", "a", true, nil)
	check(err)
	same(len(found), 0)
	go func() { check(agent.UpdateTTL("service:web1", "fine", api.HealthPassing)) }()
	found = first(health.Service("web", "a", true, &api.QueryOptions{WaitIndex: meta.LastIndex}))
	same(found[0].Service.Meta, web.Meta)
	same(found[0].Service.TaggedAddresses, addresses)
	same(found[0].Service.Weights, *web.Weights)
	same([]string{found[0].Service.Address, found[0].Node.Address}, []string{"", "127.0.0.1"})
	same([]string{found[0].Checks[0].CheckID, found[0].Checks[1].Output}, []string{"serfHealth", "fine"})

	check(agent.EnableServiceMaintenance("web1", "new disks"))
	status, summary, err := agent.AgentHealthServiceByID("web1")
	check(err)
	same([]string{status, summary.AggregatedStatus}, []string{api.HealthCritical, api.HealthMaint})
	same(must(agent.Checks())["_service_maintenance:web1"].Notes, "new disks")
	check(agent.DisableServiceMaintenance("web1"))
	extra := api.AgentServiceCheck{TTL: "10m", Status: api.HealthWarning}
	check(agent.CheckRegister(&api.AgentCheckRegistration{Name: "disk", ServiceID: "web1", AgentServiceCheck: extra}))
	check(agent.ServiceRegister(web))
	same(first(agent.AgentHealthServiceByName("web")), api.HealthWarning)
	check(agent.ServiceRegisterOpts(web, api.ServiceRegisterOpts{ReplaceExistingChecks: true}))
	same(first(health.Checks("web", nil)).AggregatedStatus(), api.HealthPassing)

	_, meta, err = agent.Service("web1", nil)
	check(err)
	web.Port = 81
	go func() { check(agent.ServiceRegister(web)) }()
	same(first(agent.Service("web1", &api.QueryOptions{WaitHash: meta.LastContentHash})).Port, 81)
	same(len(must(agent.ServicesWithFilter(`b in Tags`))), 1)
	check(agent.ServiceDeregister("web1"))
	same(len(must(agent.Services())), 0)
}

func catalog(client *api.Client) {
	catalog := client.Catalog()
	for node, status := range map[string]string{"east": api.HealthPassing, "west": api.HealthCritical} {
		must(catalog.Register(&api.CatalogRegistration{
			Node: node, Address: "127.0.0.3", NodeMeta: map[string]string{"side": node},
			Service: &api.AgentService{Service: "db", Port: 5432, Tags: []string{node}},
			Check:   &api.AgentCheck{CheckID: "up", ServiceID: "db", Status: api.HealthPassing},
			Checks:  api.HealthChecks{{CheckID: "power", Status: status, Output: "measured"}},
		}, nil))
	}
	same(first(catalog.Services(nil)), map[string][]string{"consul": {}, "db": {"east", "west"}})
	same(len(first(client.Health().Service("db", "", true, nil))), 1)
	same(first(client.Health().State(api.HealthCritical, nil))[0].Output, "measured")
	west := &api.QueryOptions{NodeMeta: map[string]string{"side": "west"}}
	same(first(catalog.Service("db", "", west))[0].Node, "west")
	same(first(catalog.Node("east", nil)).Services["db"].Port, 5432)
	same(first(catalog.NodeServiceList("east", nil)).Services[0].ID, "db")
	must(catalog.Deregister(&api.CatalogDeregistration{Node: "west", CheckID: "power"}, nil))
	same(len(first(client.Health().Node("west", nil))), 1)
	must(catalog.Deregister(&api.CatalogDeregistration{Node: "west"}, nil))
	must(catalog.Deregister(&api.CatalogDeregistration{Node: "east", ServiceID: "db"}, nil))
	same(first(catalog.Node("west", nil)) == nil, true)
	same(len(first(catalog.Nodes(nil))), 2)
	same(len(first(catalog.Service("db", "", nil))), 0)
}

func keys(client *api.Client) {
	kv := client.KV()
	pair := &api.KVPair{Key: "a/b c/ü", Value: []byte{0, 255}, Flags: 1<<64 - 1}
	same(first(kv.CAS(pair, nil)), true)
	same(first(kv.CAS(pair, nil)), false)
	read := first(kv.Get(pair.Key, nil))
	same([]any{read.Value, read.Flags}, []any{pair.Value, pair.Flags})
	same(first(kv.Keys("a/", "/", nil)), []string{"a/b c/"})
	done, answer, _, err := client.Txn().Txn(api.TxnOps{
		{KV: &api.KVTxnOp{Verb: api.KVCheckIndex, Key: read.Key, Index: read.ModifyIndex}},
		{KV: &api.KVTxnOp{Verb: api.KVSet, Key: "a/x", Value: []byte("1")}},
	}, nil)
	check(err)
	same(done, true)
	same(first(kv.DeleteCAS(answer.Results[1].KV, nil)), true)
	must(kv.DeleteTree("a/", nil))
	same(len(first(kv.List("", nil))), 0)
}

func lock(client *api.Client) {
	atMost(1, func() func() error {
		lock := must(client.LockKey("lock"))
		must(lock.Lock(nil))
		return lock.Unlock
	})
	lost := must(must(client.LockKey("lock")).Lock(nil))
	held := first(client.KV().Get("lock", nil))
	same(held.LockIndex, uint64(contenders+1))
	same(first(client.Session().Info(held.Session, nil)).LockDelay, 15*time.Second)
	must(client.Session().Destroy(held.Session, nil))
	<-lost
}

func semaphore(client *api.Client) {
	take := func() func() error {
		semaphore := must(client.SemaphorePrefix("places", 2))
		must(semaphore.Acquire(nil))
		return semaphore.Release
	}
	atMost(2, take)
	// Both places can be held at a time.
	take()
	take()
}

const contenders = 4

func atMost(limit int32, take func() func() error) {
	var inside atomic.Int32
	var all sync.WaitGroup
	for range contenders {
		all.Go(func() {
			release := take()
			same(inside.Add(1) <= limit, true)
			time.Sleep(100 * time.Millisecond)
			inside.Add(-1)
			check(release())
		})
	}
	all.Wait()
}

func same[T any](got, wanted T) {
	if !reflect.DeepEqual(got, wanted) {
		panic(fmt.Sprintf("got %#v, wanted %#v", got, wanted))
	}
}

func first[T, U any](value T, _ U, err error) T { return must(value, err) }

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

// Requests resources as Envoy does, checks them with Envoy's validation rules, and prints them.
package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"os"

	cluster "github.com/envoyproxy/go-control-plane/envoy/config/cluster/v3"
	core "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	endpoint "github.com/envoyproxy/go-control-plane/envoy/config/endpoint/v3"
	http "github.com/envoyproxy/go-control-plane/envoy/extensions/upstreams/http/v3"
	cds "github.com/envoyproxy/go-control-plane/envoy/service/cluster/v3"
	discovery "github.com/envoyproxy/go-control-plane/envoy/service/discovery/v3"
	eds "github.com/envoyproxy/go-control-plane/envoy/service/endpoint/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/anypb"
	"google.golang.org/protobuf/types/known/structpb"
)

type stream interface {
	Send(*discovery.DiscoveryRequest) error
	Recv() (*discovery.DiscoveryResponse, error)
}

func main() {
	ctx := context.Background()
	channel := must(grpc.NewClient(os.Args[1], grpc.WithTransportCredentials(insecure.NewCredentials())))
	aggregated := discovery.NewAggregatedDiscoveryServiceClient(channel)
	ads := must(aggregated.StreamAggregatedResources(ctx))
	describe(ads, ads)
	describe(
		must(cds.NewClusterDiscoveryServiceClient(channel).StreamClusters(ctx)),
		must(eds.NewEndpointDiscoveryServiceClient(channel).StreamEndpoints(ctx)),
	)
	request(ads, "extensions.transport_sockets.tls.v3.Secret", "certificate")
	request(ads, "config.listener.v3.Listener")
	fmt.Println(len(must(ads.Recv()).Resources), "listeners")
	_, err := must(aggregated.DeltaAggregatedResources(ctx)).Recv()
	fmt.Println("incremental:", status.Code(err))
	fmt.Println("done")
	must(io.ReadAll(os.Stdin))
}

func describe(clusters, endpoints stream) {
	request(clusters, "config.cluster.v3.Cluster")
	found := decode[*cluster.Cluster](must(clusters.Recv()).Resources[0])
	options := decode[*http.HttpProtocolOptions](
		found.TypedExtensionProtocolOptions["envoy.extensions.upstreams.http.v3.HttpProtocolOptions"])
	source := "ADS"
	if api := found.EdsClusterConfig.EdsConfig.GetApiConfigSource(); api.GetApiType() == core.ApiConfigSource_GRPC {
		source = api.GrpcServices[0].GetEnvoyGrpc().ClusterName
	}
	isHTTP2 := options.GetExplicitHttpConfig().GetHttp2ProtocolOptions() != nil
	fmt.Printf("%s: HTTP/2 %t, endpoints from %s\n", found.Name, isHTTP2, source)

	request(endpoints, "config.endpoint.v3.ClusterLoadAssignment", found.Name)
	assignment := decode[*endpoint.ClusterLoadAssignment](must(endpoints.Recv()).Resources[0])
	for _, one := range assignment.Endpoints[0].LbEndpoints {
		socket := one.GetEndpoint().Address.GetSocketAddress()
		fmt.Printf("%s:%d weight %d\n", socket.Address, socket.GetPortValue(), one.LoadBalancingWeight.Value)
	}
}

func request(to stream, kind string, names ...string) {
	metadata := must(structpb.NewStruct(map[string]any{"xds_cluster": "control"}))
	check(to.Send(&discovery.DiscoveryRequest{
		Node:          &core.Node{Id: "edge", UserAgentName: "envoy", Metadata: metadata},
		TypeUrl:       "type.googleapis.com/envoy." + kind,
		ResourceNames: names,
	}))
}

func decode[T interface{ ValidateAll() error }](packed *anypb.Any) T {
	message := must(packed.UnmarshalNew()).(T)
	check(message.ValidateAll())
	return message
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

# An Envoy that sends all requests to the service `web`, with clusters and endpoints from Synod.
node: { id: envoy-1, cluster: edge }

dynamic_resources:
  cds_config: { ads: {} }
  ads_config:
    api_type: GRPC
    grpc_services: [{ envoy_grpc: { cluster_name: synod-xds } }]

static_resources:
  clusters:
    - name: synod-xds
      typed_extension_protocol_options:
        envoy.extensions.upstreams.http.v3.HttpProtocolOptions:
          "@type": type.googleapis.com/envoy.extensions.upstreams.http.v3.HttpProtocolOptions
          explicit_http_config: { http2_protocol_options: {} }
      load_assignment:
        cluster_name: synod-xds
        endpoints:
          - lb_endpoints: # One for each node.
              - endpoint: { address: { socket_address: { address: 127.0.0.1, port_value: 2379 } } }

  listeners:
    - address: { socket_address: { address: 127.0.0.1, port_value: 8080 } }
      filter_chains:
        - filters:
            - name: http
              typed_config:
                "@type": type.googleapis.com/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager
                stat_prefix: edge
                route_config:
                  validate_clusters: false # They arrive later.
                  virtual_hosts:
                    - name: all
                      domains: ["*"]
                      routes: [{ match: { prefix: / }, route: { cluster: web } }]
                http_filters:
                  - name: router
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.filters.http.router.v3.Router

static_resources:
  listeners:
    - address: { socket_address: { address: 127.0.0.1, port_value: @LISTEN } }
      filter_chains:
        - filters:
            - name: http
              typed_config:
                "@type": type.googleapis.com/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager
                stat_prefix: proxy
                generate_request_id: false
                use_remote_address: true
                route_config:
                  request_headers_to_add:
                    - header: { key: via, value: 1.1 proxy }
                    - header: { key: x-forwarded-host, value: "%REQ(:authority)%" }
                  virtual_hosts:
                    - { name: all, domains: ["*"], routes: [{ match: { prefix: / }, route: { cluster: service } }] }
                http_filters:
                  - name: router
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.filters.http.router.v3.Router
                      dynamic_stats: false
                      suppress_envoy_headers: true
  clusters:
    - name: service
      circuit_breakers: { thresholds: [{ max_pending_requests: 20000, max_requests: 20000 }] }
      typed_extension_protocol_options:
        envoy.extensions.upstreams.http.v3.HttpProtocolOptions:
          "@type": type.googleapis.com/envoy.extensions.upstreams.http.v3.HttpProtocolOptions
          explicit_http_config: { @PROTOCOL_protocol_options: {} }
      load_assignment:
        cluster_name: service
        endpoints:
          - lb_endpoints:
              - endpoint: { address: { socket_address: { address: 127.0.0.1, port_value: @SERVICE } } }

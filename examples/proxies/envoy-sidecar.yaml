# Envoy between a gateway and its service, as a mesh's sidecar is. Avoid this if you can: see
# docs/gateway/upstreams.md. The gateway's upstream is http://127.0.0.1:15001.
static_resources:
  listeners:
    - address:
        socket_address: {address: 127.0.0.1, port_value: 15001}
      filter_chains:
        - filters:
            - name: envoy.filters.network.http_connection_manager
              typed_config:
                "@type": type.googleapis.com/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager
                stat_prefix: outbound
                http_filters:
                  - name: envoy.filters.http.router
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.filters.http.router.v3.Router
                route_config:
                  virtual_hosts:
                    # No retry_policy or hedge_policy at this level: the first route would inherit it.
                    - name: service
                      domains: ["*"]
                      routes:
                        # The gateway adds this header to each guarded request. This route must come first.
                        - match:
                            prefix: /
                            headers: [{name: onced-guard, present_match: true}]
                          route:
                            cluster: service
                            timeout: 0s # the gateway's upstream-timeout applies
                        # All other requests keep the retries of your mesh.
                        - match: {prefix: /}
                          route:
                            cluster: service
                            timeout: 60s
                            retry_policy:
                              retry_on: gateway-error,reset,connect-failure
                              num_retries: 2
                              per_try_timeout: 16s
  clusters:
    - name: service
      connect_timeout: 2s
      typed_extension_protocol_options:
        envoy.extensions.upstreams.http.v3.HttpProtocolOptions:
          "@type": type.googleapis.com/envoy.extensions.upstreams.http.v3.HttpProtocolOptions
          explicit_http_config: {http_protocol_options: {}}
          # Shorter than the service's keep-alive time: a request that crosses a close is uncertain.
          common_http_protocol_options: {idle_timeout: 1s}
      load_assignment:
        cluster_name: service
        endpoints:
          - lb_endpoints:
              - endpoint:
                  address:
                    socket_address: {address: 127.0.0.1, port_value: 8080}

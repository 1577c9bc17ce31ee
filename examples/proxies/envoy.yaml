# Envoy in front of two gateways.
static_resources:
  listeners:
    - address:
        socket_address: {address: 127.0.0.1, port_value: 8000}
      filter_chains:
        - filters:
            - name: envoy.filters.network.http_connection_manager
              typed_config:
                "@type": type.googleapis.com/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager
                stat_prefix: callers
                # With this, Envoy sets X-Forwarded-Proto itself.
                use_remote_address: true
                http_filters:
                  - name: envoy.filters.http.router
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.filters.http.router.v3.Router
                route_config:
                  # The gateway believes these headers from trusted-proxies, so never pass on a caller's.
                  request_headers_to_remove: [forwarded, x-user-id]
                  request_headers_to_add:
                    - header: {key: x-forwarded-for, value: "%DOWNSTREAM_REMOTE_ADDRESS_WITHOUT_PORT%"}
                      append_action: OVERWRITE_IF_EXISTS_OR_ADD
                    - header: {key: x-forwarded-host, value: "%REQ(:AUTHORITY)%"}
                      append_action: OVERWRITE_IF_EXISTS_OR_ADD
                  virtual_hosts:
                    - name: service
                      domains: ["*"]
                      routes:
                        - match: {prefix: /}
                          route:
                            cluster: onced_gateways
                            # Longer than the gateway's connect-wait and upstream-timeout together.
                            timeout: 60s
                            # Only a request that was never sent moves on to the other gateway.
                            # Other retries are safe on guarded routes only.
                            retry_policy:
                              retry_on: connect-failure
                              num_retries: 3
                              retry_host_predicate:
                                - name: envoy.retry_host_predicates.previous_hosts
                                  typed_config:
                                    "@type": type.googleapis.com/envoy.extensions.retry.host.previous_hosts.v3.PreviousHostsPredicate
  clusters:
    # The gateway speaks HTTP/1.1, which is Envoy's default.
    - name: onced_gateways
      connect_timeout: 2s
      typed_extension_protocol_options:
        envoy.extensions.upstreams.http.v3.HttpProtocolOptions:
          "@type": type.googleapis.com/envoy.extensions.upstreams.http.v3.HttpProtocolOptions
          explicit_http_config: {http_protocol_options: {}}
          # Shorter than the 60 s after which the gateway closes an idle connection.
          common_http_protocol_options: {idle_timeout: 30s}
      load_assignment:
        cluster_name: onced_gateways
        endpoints:
          - lb_endpoints:
              - endpoint:
                  address:
                    socket_address: {address: 127.0.0.1, port_value: 4780}
              - endpoint:
                  address:
                    socket_address: {address: 127.0.0.1, port_value: 4790}

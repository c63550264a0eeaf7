export type { UpstreamTls } from '../runtime/http/exchange.ts'
export {
  type BearerTokens,
  type BearerTokensOptions,
  bearerTokens,
} from './access/bearer-tokens.ts'
export { type JwksIdentity, type JwksOptions, type JwksTokens, jwks } from './access/jwks.ts'
export type { ServiceRoute } from './api-endpoints/service-route.ts'
export type { Balancer, ConsistentHashOptions } from './balancing/balancer.ts'
export {
  consistentHash,
  ipHash,
  leastActive,
  leastConnections,
  leastLoad,
  leastResponseTime,
  powerOfTwo,
  roundRobin,
  smoothWeighted,
  weightedRandom,
} from './balancing/balancer.ts'
export type { CallResult, Choice, Picker } from './balancing/picker.ts'
export type { DiscoveryOptions, Endpoints, EndpointsFrom } from './discovery/discovery.ts'
export { discovery } from './discovery/discovery.ts'
export type { RegistrationOptions } from './discovery/registration.ts'
export { registration } from './discovery/registration.ts'
export { dns } from './dns/dns-endpoints.ts'
export type { DnsServer, DnsServerOptions } from './dns/dns-server.ts'
export { dnsServer } from './dns/dns-server.ts'
export type { Endpoint } from './endpoint.ts'
export { type EndpointSource, fixedEndpoints } from './endpoint.ts'
export type { Gateway } from './gateway/gateway.ts'
export { gateway } from './gateway/gateway.ts'
export type { GatewayOptions } from './gateway/gateway-options.ts'
export type { Route } from './gateway/route-options.ts'
export type { HashNodes, HashPlacement } from './hashing/hash-nodes.ts'
export type { HashRingOptions } from './hashing/hash-ring.ts'
export { hashRing } from './hashing/hash-ring.ts'
export { jumpHash } from './hashing/jump-hash.ts'
export { maglev } from './hashing/maglev.ts'
export { rendezvous } from './hashing/rendezvous.ts'
export type { Prefer, RoutedCall } from './health/preference.ts'
export type { CorsOptions } from './http/cors.ts'
export type { Health } from './rollout/canary-analysis.ts'
export type { Rollout, RolloutOptions } from './rollout/rollout.ts'
export { rollout } from './rollout/rollout.ts'
export type { Codec } from './rpc/codec.ts'
export type { Compression, GzipOptions } from './rpc/compression.ts'
export { gzip } from './rpc/compression.ts'
export type { Intercepted, Interceptor } from './rpc/interceptors.ts'
export { msgpack } from './rpc/msgpack.ts'
export type {
  InputOf,
  OutputOf,
  Procedure,
  ProcedureOptions,
  Procedures,
  ReturnedOf,
  SentOf,
  Service,
  ServiceOptions,
} from './rpc/service.ts'
export { procedure, service } from './rpc/service.ts'
export { streamOf } from './rpc/streaming/stream-schema.ts'
export type { CallOptions, Client, ClientOptions } from './service/client.ts'
export { client } from './service/client.ts'
export type { Call, Handlers, ServeOptions } from './service/serve.ts'
export { serve } from './service/serve.ts'
export { type Upstream, upstream } from './upstream/upstream.ts'
export type {
  UpstreamAttempt,
  UpstreamCallOptions,
  UpstreamOptions,
  UpstreamRunOptions,
} from './upstream/upstream-options.ts'

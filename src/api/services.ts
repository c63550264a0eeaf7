export type { UpstreamTls } from '../core/runtime/http/exchange.ts'
export {
  type BearerTokens,
  type BearerTokensOptions,
  bearerTokens,
} from '../features/services/access/bearer-tokens.ts'
export {
  type JwksIdentity,
  type JwksOptions,
  type JwksTokens,
  jwks,
} from '../features/services/access/jwks.ts'
export type { ServiceRoute } from '../features/services/api-endpoints/service-route.ts'
export type { Balancer, ConsistentHashOptions } from '../features/services/balancing/balancer.ts'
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
} from '../features/services/balancing/balancer.ts'
export type { CallResult, Choice, Picker } from '../features/services/balancing/picker.ts'
export type {
  DiscoveryOptions,
  Endpoints,
  EndpointsFrom,
} from '../features/services/discovery/discovery.ts'
export { discovery } from '../features/services/discovery/discovery.ts'
export type {
  ListEndpoints,
  ListedEndpoint,
} from '../features/services/discovery/listed-endpoints.ts'
export type { RegistrationOptions } from '../features/services/discovery/registration.ts'
export { registration } from '../features/services/discovery/registration.ts'
export { dns } from '../features/services/dns/dns-endpoints.ts'
export type { DnsServer, DnsServerOptions } from '../features/services/dns/dns-server.ts'
export { dnsServer } from '../features/services/dns/dns-server.ts'
export type { Endpoint } from '../features/services/endpoint.ts'
export { type EndpointSource, fixedEndpoints } from '../features/services/endpoint.ts'
export type { Gateway } from '../features/services/gateway/gateway.ts'
export { gateway } from '../features/services/gateway/gateway.ts'
export type { GatewayOptions } from '../features/services/gateway/gateway-options.ts'
export type { Route } from '../features/services/gateway/route-options.ts'
export type { HashNodes, HashPlacement } from '../features/services/hashing/hash-nodes.ts'
export type { HashRingOptions } from '../features/services/hashing/hash-ring.ts'
export { hashRing } from '../features/services/hashing/hash-ring.ts'
export { jumpHash } from '../features/services/hashing/jump-hash.ts'
export { maglev } from '../features/services/hashing/maglev.ts'
export { rendezvous } from '../features/services/hashing/rendezvous.ts'
export type { Prefer, RoutedCall } from '../features/services/health/preference.ts'
export type { CorsOptions } from '../features/services/http/cors.ts'
export type { Health } from '../features/services/rollout/canary-analysis.ts'
export type { Rollout, RolloutOptions } from '../features/services/rollout/rollout.ts'
export { rollout } from '../features/services/rollout/rollout.ts'
export type { Codec } from '../features/services/rpc/codec.ts'
export type { Compression, GzipOptions } from '../features/services/rpc/compression.ts'
export { gzip } from '../features/services/rpc/compression.ts'
export type { Intercepted, Interceptor } from '../features/services/rpc/interceptors.ts'
export { msgpack } from '../features/services/rpc/msgpack.ts'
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
} from '../features/services/rpc/service.ts'
export { procedure, service } from '../features/services/rpc/service.ts'
export { streamOf } from '../features/services/rpc/streaming/stream-schema.ts'
export type { CallOptions, Client, ClientOptions } from '../features/services/service/client.ts'
export { client } from '../features/services/service/client.ts'
export type { Call, Handlers, ServeOptions } from '../features/services/service/serve.ts'
export { serve } from '../features/services/service/serve.ts'
export { type Upstream, upstream } from '../features/services/upstream/upstream.ts'
export type {
  UpstreamAttempt,
  UpstreamCallOptions,
  UpstreamOptions,
  UpstreamRunOptions,
} from '../features/services/upstream/upstream-options.ts'

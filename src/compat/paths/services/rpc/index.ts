export type { RetryPolicy } from '../../../../services/rpc/client/retry-policy.ts'
export type { ClientLimits } from '../../../../services/rpc/client.ts'
export { type Codec, jsonCodec } from '../../../../services/rpc/codec.ts'
export type { Keepalive } from '../../../../services/rpc/connection.ts'
export type { Headers } from '../../../../services/rpc/request.ts'
export {
  type CallHistory,
  type RecentCallsOptions,
  recentCalls,
} from '../../../../services/rpc/server/response-cache.ts'
export type { DrainResult, ServerLimits } from '../../../../services/rpc/server.ts'
export {
  type Procedure,
  type ProcedureOptions,
  type Procedures,
  procedure,
  type Service,
  type ServiceOptions,
  service,
} from '../../../../services/rpc/service.ts'
export {
  type CallOptions,
  type Handlers,
  type InputOf,
  type OutputOf,
  type RetryBudget,
  type RpcCall,
  type RpcClient,
  type RpcClientOptions,
  type RpcServer,
  type RpcServerOptions,
  rpcClient,
  rpcServer,
} from '../../../services/rpc.ts'
export {
  EndpointUnreachableError,
  OverloadedError,
  RpcApplicationError,
  RpcProtocolError,
  RpcRemoteError,
  UnimplementedError,
} from '../../../services/rpc-errors.ts'

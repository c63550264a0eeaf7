/**
 * The interface of the two transports, the JSON gateway and gRPC. Both exchange messages in the gateway's JSON form.
 */
import type { Tls } from '../../shared/credentials.ts'
import type { EtcdFailure } from './errors.ts'

export type Method =
  | 'kv/range'
  | 'kv/txn'
  | 'lease/grant'
  | 'lease/keepalive'
  | 'lease/revoke'
  | 'auth/authenticate'
  | 'maintenance/status'
  | 'watch'

export interface EtcdRequest {
  readonly server: URL
  readonly method: Method
  readonly body: object
  readonly token: string | undefined
  readonly timeoutMs: number
}

export type Reply = { readonly json: object } | EtcdFailure

/** One request. The transport records in it how far the request got. */
export interface Attempt {
  /** Ends the request. */
  readonly signal: AbortSignal
  tls: Partial<Tls> | undefined
  hasLeft: boolean
  /** Why the certificate of the server was refused. */
  problem: (() => string | undefined) | undefined
}

/** An error from the server is a reply. Both methods throw if there is no readable reply. */
export interface Transport {
  call(request: EtcdRequest, attempt: Attempt): Promise<Reply>
  stream(request: EtcdRequest, attempt: Attempt): AsyncGenerator<Reply, void>
  close(): void
}

/** Half of the longest string of V8. */
export const replyBytesMax = 268_435_456

export function requireReplySize(bytes: number, bytesMax: number = replyBytesMax): void {
  if (bytes > bytesMax) throw new RangeError(`its reply has more than ${bytesMax} bytes`)
}

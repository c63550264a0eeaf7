/**
 * The protocol's CancelRequest. It needs no login, privilege or free connection slot, a pooler forwards it, and its
 * secret key fits only one connection.
 */
import type { Socket } from 'node:net'
import type { Timers } from '../../../core/runtime/clock.ts'
import { unref } from '../../../core/runtime/lifecycle/process-hold.ts'
import { awaitResponse } from '../../shared/response-timeout.ts'
import type { PgPoolClient } from '../server/client-types.ts'

/** The part of pg's `Connection` used here. */
interface PgConnection {
  readonly stream: { readonly remoteAddress?: string; destroy(): void }
  readonly ssl?: unknown
  readonly sslNegotiation?: string
  connect(portOrPath: number | string, host?: string): void
  requestSsl(): void
  cancel(processID: number, secretKey: unknown): void
  on(event: string, listener: (error?: unknown) => void): unknown
}

interface PgClient {
  readonly host: string
  readonly port: number
  readonly processID: number
  readonly secretKey: unknown
  readonly connection?: PgConnection
  /** Present with pg-native. */
  readonly native?: { cancel(done: (error?: unknown) => void): void }
}

const deliverWithinMs = 5_000

/**
 * Sends a CancelRequest for pg, whose own `cancel` neither negotiates TLS nor reports delivery. It resolves when the server
 * has received the request, whether or not there was a statement to cancel.
 * @param stream the pool's option of that name.
 */
export async function sendCancelRequest(
  client: PgPoolClient,
  timers: Timers,
  stream: unknown,
): Promise<void> {
  const { host, port, processID, secretKey, connection, native } = client as unknown as PgClient
  if (native) {
    return new Promise((resolve, reject) => native.cancel((e) => (e ? reject(e) : resolve())))
  }
  if (connection === undefined) throw new Error('this client cannot cancel a statement')
  const { ssl, sslNegotiation } = connection
  const Connection = connection.constructor as new (options: object) => PgConnection
  const factory = typeof stream === 'function' ? stream : undefined
  // The host name may have several addresses, or point to another server by now. The certificate is still checked against the
  // name.
  const address = (factory ? undefined : connection.stream.remoteAddress) ?? host
  const request = new Connection({ stream: factory, ssl, sslNegotiation })
  const delivered = new Promise<void>((resolve, reject) => {
    let isSent = false
    request.on(ssl ? 'sslconnect' : 'connect', () => {
      isSent = true
      request.cancel(processID, secretKey)
    })
    if (ssl && sslNegotiation !== 'direct') request.on('connect', () => request.requestSsl())
    // The server answers by closing the connection.
    const onClose = (error?: unknown): void =>
      isSent ? resolve() : reject(error ?? new Error('the server closed the connection'))
    request.on('error', onClose)
    request.on('end', onClose)
  })
  if (host.startsWith('/')) request.connect(`${host}/.s.PGSQL.${port}`)
  else {
    connectTo(request, address)
    request.connect(port, host)
  }
  unref(request.stream)
  await awaitResponse(timers, deliverWithinMs, delivered, () => {}).finally(() =>
    request.stream.destroy(),
  )
}

/** pg uses one host for both the socket and TLS. */
function connectTo({ stream }: PgConnection, address: string): void {
  const socket = stream as unknown as { connect(port: number, host: string): unknown }
  const connect = socket.connect.bind(socket)
  socket.connect = (port) => connect(port, address)
}

/** The options of postgres.js that say where the server is. */
export interface PostgresJsAddress {
  readonly host: readonly string[]
  readonly port: readonly number[]
  readonly path?: string | false
  socket?(options: PostgresJsAddress, host: string, port: number): Socket | Promise<Socket>
}

export interface BackendKey {
  readonly pid: number
  readonly secret: number
}

const cancelRequestCode = 80_877_102

/**
 * Sends a CancelRequest for postgres.js behind a pooler. Its own `cancel` closes its side of the socket at once, and PgBouncer
 * then drops the request. Like that of libpq before version 17, this request is not encrypted. The key is useless afterwards.
 */
export async function sendPlainCancelRequest(
  address: PostgresJsAddress,
  { pid, secret }: BackendKey,
  timers: Timers,
): Promise<void> {
  const { connect } = await import('node:net')
  const request = new DataView(new ArrayBuffer(16))
  for (const [index, value] of [16, cancelRequestCode, pid, secret].entries())
    request.setInt32(index * 4, value)
  async function sendTo(host: string, index: number): Promise<void> {
    const port = address.port[index] ?? 5432
    const socket =
      (await address.socket?.(address, host, port)) ??
      connect(address.path ? { path: address.path } : { host, port })
    const delivered = new Promise((resolve, reject) =>
      socket.on('close', resolve).on('error', reject),
    )
    socket.resume().write(new Uint8Array(request.buffer))
    unref(socket)
    await awaitResponse(timers, deliverWithinMs, delivered, () => {}).finally(() =>
      socket.destroy(),
    )
  }
  // postgres.js does not say which of several hosts it chose.
  await Promise.any(address.host.map(sendTo))
}

/**
 * The `LISTEN` connection. Behind a pooler in transaction mode `LISTEN` succeeds but nothing ever arrives, so a connection
 * through any proxy must first pass a delivery test.
 */
import { UnavailableError } from '../../../core/errors/errors.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { checkLiveness } from '../../shared/connection/liveness.ts'
import { awaitResponse } from '../../shared/response-timeout.ts'
import type { SessionEvents, SessionSource } from './sessions.ts'

export interface ListenConnection {
  /** `false`: a proxy is between this connection and the server. */
  readonly isDirect: boolean
  run(text: string): Promise<unknown>
  /** Tests whether a notification arrives here. Send nothing else meanwhile, because its response could carry the notification. */
  testDelivery(notify: (text: string) => Promise<unknown>, withinMs: number): Promise<boolean>
  /** Starts periodic checks that the server responds and is still the primary. */
  startHealthCheck(skips?: () => boolean): void
  close(): void
}

const responseTimeoutMs = 5_000

const ping = `select pg_backend_pid() as pid, current_setting('transaction_read_only') as readonly`
interface PingRow {
  readonly pid: number
  readonly readonly: string
}

export async function openListenConnection(
  source: SessionSource,
  timers: Runtime['timers'],
  events: Required<SessionEvents>,
): Promise<ListenConnection> {
  let probe: { readonly channel: string; arrived(): void } | undefined
  let stopHealthCheck = (): void => {}
  let isClosed = false
  const connecting = source.connect({
    onLost: (error) => fail(error),
    onNotification: (channel, payload) =>
      channel === probe?.channel ? probe.arrived() : events.onNotification(channel, payload),
  })
  const close = (): void => {
    isClosed = true
    stopHealthCheck()
    connecting.then((late) => late.close()).catch(() => {}) // there is nothing to close
  }
  function fail(error: unknown): void {
    if (isClosed) return
    close()
    events.onLost(error)
  }
  const session = await awaitResponse(timers, responseTimeoutMs, connecting, close)
  // Statements are sent one at a time, because pg has deprecated its own queue.
  let last: Promise<unknown> = Promise.resolve()
  const send = (text: string): Promise<readonly unknown[]> => {
    const response = last.then(() => session.send({ text }))
    last = response.catch(() => {}) // The caller receives the error.
    return response
  }
  const run = (text: string) => awaitResponse(timers, responseTimeoutMs, send(text), () => {})
  const [first] = (await run(ping).catch((error: unknown) => {
    close()
    throw error
  })) as readonly PingRow[]

  async function checkPrimary(): Promise<void> {
    const [row] = (await send(ping)) as readonly PingRow[]
    if (row?.readonly !== 'on') return
    fail(new UnavailableError('the server has become read-only, as a former primary does'))
  }

  return {
    isDirect: first?.pid === session.announcedPid,
    run,
    async testDelivery(notify, withinMs) {
      const channel = `holdfast_check_${Math.abs(session.announcedPid ?? 0)}`
      const isDelivered = await new Promise<boolean>((resolve, reject) => {
        probe = { channel, arrived: () => resolve(true) }
        const wait = () => timers.schedule(withinMs, () => resolve(false), { background: true })
        run(`listen ${channel}`)
          .then(() => notify(`notify ${channel}`))
          .then(wait, reject)
      })
      if (isDelivered) await run(`unlisten ${channel}`)
      return isDelivered
    },
    startHealthCheck(skips) {
      const check = () => (skips?.() ? Promise.resolve() : checkPrimary())
      if (!isClosed) stopHealthCheck = checkLiveness(timers, check, fail)
    },
    close,
  }
}

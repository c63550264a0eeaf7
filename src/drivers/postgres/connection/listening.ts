/**
 * The `LISTEN` connection. Behind a pooler in transaction mode `LISTEN` succeeds but nothing ever arrives, so a connection
 * through any proxy must first pass a delivery test.
 */
import { UnavailableError } from '../../../errors.ts'
import type { Runtime } from '../../../runtime/runtime.ts'
import { checkLiveness } from '../../shared/connection/liveness.ts'
import { awaitResponse } from '../../shared/response-timeout.ts'
import type { SessionEvents, SessionSource } from './sessions.ts'

export interface Listening {
  /** `false`: a proxy is between this connection and the server. */
  readonly isDirect: boolean
  run(text: string): Promise<unknown>
  /** Tests whether a notification arrives here. Send nothing else meanwhile, because its response could carry the notification. */
  hears(notify: (text: string) => Promise<unknown>, withinMs: number): Promise<boolean>
  /** Starts periodic checks that the server responds and is still the primary. */
  watch(): void
  close(): void
}

const answerWithinMs = 5_000

const ping = `select pg_backend_pid() as pid, current_setting('transaction_read_only') as readonly`
interface Ping {
  readonly pid: number
  readonly readonly: string
}

export async function openListening(
  source: SessionSource,
  timers: Runtime['timers'],
  events: Required<SessionEvents>,
): Promise<Listening> {
  let proof: { readonly channel: string; arrived(): void } | undefined
  let endCheck = (): void => {}
  let isClosed = false
  const connecting = source.connect({
    lost: (error) => lose(error),
    notified: (channel, payload) =>
      channel === proof?.channel ? proof.arrived() : events.notified(channel, payload),
  })
  const close = (): void => {
    isClosed = true
    endCheck()
    connecting.then((late) => late.close()).catch(() => {}) // there is nothing to close
  }
  function lose(error: unknown): void {
    if (isClosed) return
    close()
    events.lost(error)
  }
  const session = await awaitResponse(timers, answerWithinMs, connecting, close)
  // Statements are sent one at a time, because pg has deprecated its own queue.
  let last: Promise<unknown> = Promise.resolve()
  const send = (text: string): Promise<readonly unknown[]> => {
    const answer = last.then(() => session.send({ text }))
    last = answer.catch(() => {}) // The caller receives the error.
    return answer
  }
  const run = (text: string) => awaitResponse(timers, answerWithinMs, send(text), () => {})
  const [first] = (await run(ping).catch((error: unknown) => {
    close()
    throw error
  })) as readonly Ping[]

  async function checkPrimary(): Promise<void> {
    const [row] = (await send(ping)) as readonly Ping[]
    if (row?.readonly !== 'on') return
    lose(new UnavailableError('the server has become read-only, as a former primary does'))
  }

  return {
    isDirect: first?.pid === session.announcedPid,
    run,
    async hears(notify, withinMs) {
      const channel = `holdfast_check_${Math.abs(session.announcedPid ?? 0)}`
      const isHeard = await new Promise<boolean>((resolve, reject) => {
        proof = { channel, arrived: () => resolve(true) }
        const wait = () => timers.schedule(withinMs, () => resolve(false), { background: true })
        run(`listen ${channel}`)
          .then(() => notify(`notify ${channel}`))
          .then(wait, reject)
      })
      if (isHeard) await run(`unlisten ${channel}`)
      return isHeard
    },
    watch() {
      if (!isClosed) endCheck = checkLiveness(timers, checkPrimary, lose)
    },
    close,
  }
}

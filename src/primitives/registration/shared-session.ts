/**
 * Shared registry session: one session keeps all entries of a process. When it is lost another is opened, after a random
 * pause, so that a thousand processes do not return in one instant, and every entry is registered again under its old key.
 */
import { errorFields } from '../../errors/describe-error.ts'
import { ClosedError, isHoldfastError, outcomeOf, UnavailableError } from '../../errors.ts'
import type { Observer } from '../../observability/observer.ts'
import type { Registry, Session } from '../../ports/registry.ts'
import { backoffMs } from '../../runtime/backoff.ts'
import { outage } from '../../runtime/lifecycle/outage.ts'
import { sharedAbortController } from '../../runtime/lifecycle/shared-signal.ts'
import type { Runtime } from '../../runtime/runtime.ts'
import { sleep } from '../../runtime/sleep.ts'
import { type DesiredState, desiredState } from './desired-state.ts'
import { type Life, leftValue, registrationKey } from './membership-list.ts'

export interface SharedSession {
  /** Registers the entry and keeps it registered, through lost sessions and outages, until `leave`. */
  keep(definition: EntryDefinition): KeptEntry
  /** Removes all entries. If one has just left, it first waits for watchers to see that. */
  close(): Promise<void>
}

export interface SharedSessionOptions {
  /** Opens the registry. It is retried after a failure. */
  readonly registry: () => Promise<Registry>
  /** How long after the death of this process others may still see its entries. */
  readonly ttlMs: number
  readonly owner: string
  readonly observer: Observer
}

export interface EntryDefinition {
  readonly prefix: string
  readonly name: string
  /** At most 16_384 characters. */
  readonly value: string
}

export interface KeptEntry {
  /** The registration id, which is `undefined` until a session has been opened. */
  readonly life: string | undefined
  /** Whether the registry has the current value, as far as this process knows. */
  readonly isRegistered: boolean
  change(value: string): void
  /**
   * Resolves when the registry has the present value, or a later one.
   * @throws {CancelledError} @throws {ClosedError} @throws {InvalidArgumentError} the registry refuses it for good.
   */
  registered(signal?: AbortSignal): Promise<void>
  /**
   * Announces a graceful departure, and removes the entry shortly afterwards. During an outage it retries until the session
   * ends. Idempotent.
   * @returns `false` if there was nothing to remove.
   */
  leave(): Promise<boolean>
}

interface Entry extends EntryDefinition {
  readonly turn: number
  readonly wanted: DesiredState<string>
  readonly leaving: AbortController
  life: Life | undefined
}

const reopenBackoff = { baseMs: 500, capMs: 10_000, jitter: 'full' } as const
const writeBackoff = { baseMs: 100, capMs: 2_000, jitter: 'equal' } as const
/** The time that notified watchers need to read a change. */
const spreadMs = 200

/**
 * Opens nothing until the first entry.
 *
 * Events: `registrySessionLost`, `registrySessionFailed`, `registrationFailed`.
 */
export function sharedSession(runtime: Runtime, options: SharedSessionOptions): SharedSession {
  const { clock, timers, tasks, random } = runtime
  const { registry, ttlMs, owner, observer } = options
  const closing = sharedAbortController()
  const sessions = desiredState<Session | undefined>(undefined)
  const reporting = { fields: { owner }, signal: closing.signal }
  const outages = {
    session: outage(
      { runtime, observer },
      { ...reporting, task: 'the registry session', failedEvent: 'registrySessionLost' },
    ),
    opening: outage(
      { runtime, observer },
      { ...reporting, task: 'opening a registry session', failedEvent: 'registrySessionFailed' },
    ),
    writing: outage(
      { runtime, observer },
      { ...reporting, task: 'writing to the registry', failedEvent: 'registrationFailed' },
    ),
  }
  let keeping: Promise<void> | undefined
  let turns = 0
  let noticeMs = 0
  let leftAtMs = Number.NEGATIVE_INFINITY

  async function pause(failures: number, over: AbortSignal): Promise<void> {
    const pauseMs = backoffMs(writeBackoff, random, 'registration-backoff', failures)
    await sleep(timers, pauseMs, { signal: over, background: true }).catch(() => {})
  }

  /** Opens a new session whenever the last one is lost. An `invalid` or `closed` error ends the loop. */
  async function keepSession(): Promise<void> {
    for (let failures = 0; !closing.signal.aborted; ) {
      let session: Session | undefined
      try {
        const opened = await outages.opening.watch(registry())
        noticeMs = opened.capabilities.noticeMs
        session = await outages.opening.watch(opened.openSession({ ttlMs, owner }))
        outages.opening.recovered()
        outages.session.recovered()
        failures = 0
        sessions.change(session)
        await aborted(AbortSignal.any([session.lost, closing.signal]))
        outages.session.failed(session.lost.reason)
      } catch (error) {
        const isOver = isHoldfastError(error) && error.code === 'closed'
        if (!isOver) outages.opening.failed(error)
        if (isOver || outcomeOf(error) === 'invalid') closing.abort(error)
      }
      sessions.change(undefined)
      // Close a lost session too, because its remaining entries would block the next one.
      const closed = session?.close().catch(() => {})
      if (closing.signal.aborted) return closed
      failures++
      const pauseMs = backoffMs(reopenBackoff, random, 'registry-session-backoff', failures)
      await sleep(timers, pauseMs, { signal: closing.signal, background: true }).catch(() => {})
    }
  }

  /** Retries until the write succeeds or the signal aborts. */
  async function written(
    session: Session,
    { name, prefix }: Entry,
    over: AbortSignal,
    write: () => Promise<boolean>,
  ): Promise<boolean> {
    for (let failures = 1; !over.aborted; failures++) {
      try {
        const isWritten = await outages.writing.watch(write())
        if (!isWritten) throw new UnavailableError('an earlier session still has the entry')
        outages.writing.recovered()
        return true
      } catch (error) {
        if (outcomeOf(error) === 'invalid') throw error
        if (session.lost.aborted) return false
        outages.writing.failed(error, { entry: prefix + name })
        await pause(failures, over)
      }
    }
    return false
  }

  async function keepIn(session: Session, entry: Entry): Promise<void> {
    const { prefix, name, wanted, turn } = entry
    entry.life ??= { incarnation: session.incarnation, turn }
    const key = registrationKey(prefix, name, entry.life)
    const over = AbortSignal.any([entry.leaving.signal, closing.signal, session.lost])
    while (!over.aborted) {
      const version = wanted.version()
      const write = (): Promise<boolean> => session.register(key, wanted.value())
      if (!(await written(session, entry, over, write))) return
      wanted.grant(version)
      await wanted.changed(version, over)
    }
  }

  async function keepEntry(entry: Entry): Promise<void> {
    const { wanted } = entry
    const over = AbortSignal.any([entry.leaving.signal, closing.signal])
    try {
      while (!over.aborted) {
        const version = sessions.version()
        const session = sessions.value()
        if (session !== undefined && !session.lost.aborted) await keepIn(session, entry)
        wanted.revoke()
        await sessions.changed(version, over)
      }
      wanted.close(closing.signal.reason ?? new ClosedError(`"${entry.name}" has left`))
    } catch (error) {
      // Report it here, because the entry may have no waiter to get the error.
      observer.event('registrationFailed', {
        entry: entry.prefix + entry.name,
        ...errorFields(error),
      })
      wanted.close(error as Error)
    }
  }

  async function leave(entry: Entry): Promise<boolean> {
    entry.leaving.abort()
    const session = sessions.value()
    if (session === undefined || entry.life === undefined) return false
    const key = registrationKey(entry.prefix, entry.name, entry.life)
    const over = AbortSignal.any([closing.signal, session.lost])
    // This follows any write in flight, because a session's calls take effect in order.
    const isSaid = await written(session, entry, over, () => session.register(key, leftValue))
    if (!isSaid) return false
    leftAtMs = clock.monotonicMs()
    tasks.spawn('registration-removal', async () => {
      // Wait until polling watchers have seen the departure, too.
      const seenMs = 2 * noticeMs + 1_000
      await sleep(timers, seenMs, { signal: over, background: true }).catch(() => {})
      await written(session, entry, over, () => session.deregister(key).then(() => true))
    })
    return true
  }

  return {
    keep(definition) {
      const entry: Entry = {
        ...definition,
        turn: ++turns,
        wanted: desiredState(definition.value),
        leaving: new AbortController(),
        life: undefined,
      }
      keeping ??= new Promise((resolve) => {
        tasks.spawn('registry-session', () => keepSession().finally(resolve))
      })
      tasks.spawn(`registration/${definition.name}`, () => keepEntry(entry))
      const { wanted } = entry
      let leaving: Promise<boolean> | undefined
      return {
        get life() {
          return entry.life && `${entry.life.incarnation}.${entry.life.turn}`
        },
        get isRegistered() {
          return sessions.value()?.lost.aborted === false && wanted.isGranted()
        },
        change: wanted.change,
        registered: wanted.granted,
        leave() {
          leaving ??= leave(entry)
          return leaving
        },
      }
    },
    async close() {
      const restMs = leftAtMs + spreadMs - clock.monotonicMs()
      if (restMs > 0 && !closing.signal.aborted) await sleep(timers, restMs)
      closing.abort(new ClosedError('the session in the registry was closed'))
      await keeping
    },
  }
}

function aborted(signal: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    if (signal.aborted) resolve()
    else signal.addEventListener('abort', () => resolve(), { once: true })
  })
}

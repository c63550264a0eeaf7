/**
 * Shared registry session: one session keeps all entries of a process. When it is lost another is opened, after a random
 * pause, so that a thousand processes do not return in one instant, and every entry is registered again under its old key.
 *
 * Two kinds of loop run. `maintainSession` opens sessions, and publishes the current one in `sessions`. Each entry has a
 * `maintainEntry`, which waits for a session, and then writes the entry's value whenever it changes, until that session is
 * lost.
 */
import { errorFields } from '../../errors/describe-error.ts'
import { ClosedError, isHoldfastError, outcomeOf, UnavailableError } from '../../errors/errors.ts'
import type { Observer } from '../../observability/observer.ts'
import type { Registry, Session } from '../../ports/registry.ts'
import { backoffMs } from '../../runtime/backoff.ts'
import { trackOutage } from '../../runtime/lifecycle/outage.ts'
import { anySignal, sharedAbortController } from '../../runtime/lifecycle/shared-signal.ts'
import type { Runtime } from '../../runtime/runtime.ts'
import { sleep } from '../../runtime/sleep.ts'
import { type DesiredState, desiredState } from './desired-state.ts'
import { leftValue, type RegistrationId, registrationKey } from './membership-list.ts'

export interface SharedSession {
  /** Registers the entry and keeps it registered, through lost sessions and outages, until `leave`. */
  register(definition: EntryDefinition): Registration
  /** Removes all entries. If one has just left, it first waits for watchers to see that. */
  close(): Promise<void>
}

export interface SharedSessionOptions {
  /** Opens the registry. It is retried after a failure. */
  readonly registry: () => Promise<Registry>
  /** How long after this process crashes others may still see its entries. */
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

export interface Registration {
  /** The registration id, which is `undefined` until a session has been opened. */
  readonly id: string | undefined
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
  readonly sequence: number
  readonly desired: DesiredState<string>
  readonly leaving: AbortController
  id: RegistrationId | undefined
}

const reopenBackoff = { baseMs: 500, capMs: 10_000, jitter: 'full' } as const
const writeBackoff = { baseMs: 100, capMs: 2_000, jitter: 'equal' } as const
/** The time that notified watchers need to read a change. */
const propagationMs = 200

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
    session: trackOutage(
      { runtime, observer },
      { ...reporting, task: 'the registry session', failedEvent: 'registrySessionLost' },
    ),
    opening: trackOutage(
      { runtime, observer },
      { ...reporting, task: 'opening a registry session', failedEvent: 'registrySessionFailed' },
    ),
    writing: trackOutage(
      { runtime, observer },
      { ...reporting, task: 'writing to the registry', failedEvent: 'registrationFailed' },
    ),
  }
  let sessionLoop: Promise<void> | undefined
  let lastSequence = 0
  /** How long the registry's watchers may take to see a change. */
  let noticeMs = 0
  let leftAtMs = Number.NEGATIVE_INFINITY

  async function pause(failures: number, signal: AbortSignal): Promise<void> {
    const pauseMs = backoffMs(writeBackoff, random, 'registration-backoff', failures)
    await sleep(timers, pauseMs, { signal, background: true }).catch(() => {})
  }

  /** Opens a new session whenever the last one is lost. An `invalid` or `closed` error ends the loop. */
  async function maintainSession(): Promise<void> {
    for (let failures = 0; !closing.signal.aborted;) {
      let session: Session | undefined
      try {
        const opened = await outages.opening.watch(registry())
        noticeMs = opened.capabilities.noticeMs
        session = await outages.opening.watch(opened.openSession({ ttlMs, owner }))
        outages.opening.recovered()
        outages.session.recovered()
        failures = 0
        sessions.change(session)
        await waitForAbort(anySignal([session.lost, closing.signal]))
        outages.session.failed(session.lost.reason)
      } catch (error) {
        const isClosed = isHoldfastError(error) && error.code === 'closed'
        if (!isClosed) outages.opening.failed(error)
        if (isClosed || outcomeOf(error) === 'invalid') closing.abort(error)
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
  async function writeWithRetries(
    session: Session,
    { name, prefix }: Entry,
    signal: AbortSignal,
    write: () => Promise<boolean>,
  ): Promise<boolean> {
    for (let failures = 1; !signal.aborted; failures++) {
      try {
        const isWritten = await outages.writing.watch(write())
        if (!isWritten) throw new UnavailableError('an earlier session still has the entry')
        outages.writing.recovered()
        return true
      } catch (error) {
        if (outcomeOf(error) === 'invalid') throw error
        if (session.lost.aborted) return false
        outages.writing.failed(error, { entry: prefix + name })
        await pause(failures, signal)
      }
    }
    return false
  }

  async function syncEntry(session: Session, entry: Entry): Promise<void> {
    const { prefix, name, desired, sequence } = entry
    entry.id ??= { incarnation: session.incarnation, sequence }
    const key = registrationKey(prefix, name, entry.id)
    const signal = anySignal([entry.leaving.signal, closing.signal, session.lost])
    while (!signal.aborted) {
      const version = desired.version()
      const write = (): Promise<boolean> => session.register(key, desired.value())
      if (!(await writeWithRetries(session, entry, signal, write))) return
      desired.markApplied(version)
      await desired.waitForChange(version, signal)
    }
  }

  async function maintainEntry(entry: Entry): Promise<void> {
    const { desired } = entry
    const signal = anySignal([entry.leaving.signal, closing.signal])
    try {
      while (!signal.aborted) {
        const version = sessions.version()
        const session = sessions.value()
        if (session !== undefined && !session.lost.aborted) await syncEntry(session, entry)
        desired.markUnapplied()
        await sessions.waitForChange(version, signal)
      }
      desired.close(closing.signal.reason ?? new ClosedError(`"${entry.name}" has left`))
    } catch (error) {
      // Report it here, because the entry may have no waiter to get the error.
      observer.event('registrationFailed', {
        entry: entry.prefix + entry.name,
        ...errorFields(error),
      })
      desired.close(error as Error)
    }
  }

  async function leave(entry: Entry): Promise<boolean> {
    entry.leaving.abort()
    const session = sessions.value()
    if (session === undefined || entry.id === undefined) return false
    const key = registrationKey(entry.prefix, entry.name, entry.id)
    const signal = anySignal([closing.signal, session.lost])
    // This follows any write in flight, because a session's calls take effect in order.
    const isAnnounced = await writeWithRetries(session, entry, signal, () =>
      session.register(key, leftValue),
    )
    if (!isAnnounced) return false
    leftAtMs = clock.monotonicMs()
    tasks.spawn('registration-removal', async () => {
      // Wait until polling watchers have seen the departure, too.
      const closeDelayMs = 2 * noticeMs + 1_000
      await sleep(timers, closeDelayMs, { signal, background: true }).catch(() => {})
      await writeWithRetries(session, entry, signal, () => session.deregister(key).then(() => true))
    })
    return true
  }

  return {
    register(definition) {
      const entry: Entry = {
        ...definition,
        sequence: ++lastSequence,
        desired: desiredState(definition.value),
        leaving: new AbortController(),
        id: undefined,
      }
      sessionLoop ??= new Promise((resolve) => {
        tasks.spawn('registry-session', () => maintainSession().finally(resolve))
      })
      tasks.spawn(`registration/${definition.name}`, () => maintainEntry(entry))
      const { desired } = entry
      let leaving: Promise<boolean> | undefined
      return {
        get id() {
          return entry.id && `${entry.id.incarnation}.${entry.id.sequence}`
        },
        get isRegistered() {
          return sessions.value()?.lost.aborted === false && desired.isApplied()
        },
        change: desired.change,
        registered: desired.waitUntilApplied,
        leave() {
          leaving ??= leave(entry)
          return leaving
        },
      }
    },
    async close() {
      const remainingMs = leftAtMs + propagationMs - clock.monotonicMs()
      if (remainingMs > 0 && !closing.signal.aborted) await sleep(timers, remainingMs)
      closing.abort(new ClosedError('the session in the registry was closed'))
      await sessionLoop
    },
  }
}

function waitForAbort(signal: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    if (signal.aborted) resolve()
    else signal.addEventListener('abort', () => resolve(), { once: true })
  })
}

/**
 * Read-your-writes: callers wait until the checkpoint has passed their command. They are notified of progress in this
 * process, and share their polls for progress in others.
 *
 * What `run()` returns is the command's `seq`, the number of its row. Checkpoints count positions, which a command may
 * get only later, so a wait first looks that up (`locate`).
 */
import {
  CancelledError,
  ConfigurationError,
  DeadlineExceededError,
  InvalidArgumentError,
  isHoldfastError,
  LimitExceededError,
  outcomeOf,
} from '../../../../core/errors/errors.ts'
import { exponentialMs } from '../../../../core/runtime/backoff.ts'
import { notifier, subscribers } from '../../../../core/runtime/notifier.ts'
import { textOf } from '../../../../core/sql/join/runner.ts'
import type { Projector } from './applier.ts'
import type { Source } from './batches.ts'
import { type Checkpoint, unbuilt } from './checkpoint-table.ts'
import { cannotEraseError } from './erasures.ts'
import type { ParkedRow } from './parked-keys.ts'

const waitersMax = 10_000
const pollBackoff = { baseMs: 5, capMs: 500 }

interface Target {
  readonly source: Source
  readonly position: number
  readonly isErasure: boolean
}

interface Reached {
  readonly live: Checkpoint
  readonly parked: readonly ParkedRow[]
}

const hasPassed = ({ version, cursors }: Checkpoint, { source, position }: Target): boolean =>
  version !== unbuilt && (cursors.get(source.name)?.position ?? 0) >= position

/** Aggregates in different databases can have the same `seq`, and then all count. @returns `undefined` while it is pending. */
async function locate(sources: readonly Source[], seq: string): Promise<Target[] | undefined> {
  const targets: Target[] = []
  for (const source of sources) {
    try {
      const found = await source.positionOf(seq)
      if (found === undefined) return undefined
      targets.push({ source, ...found })
    } catch (error) {
      const isForeign = isHoldfastError(error) && error.code === 'invalid-argument'
      if (!isForeign || sources.length === 1) throw error
    }
  }
  if (targets.length > 0) return targets
  const names = sources.map(({ name }) => `"${name}"`).join(' or ')
  throw new InvalidArgumentError(`position is "${seq}"; expected one that ${names} returned`)
}

/** Whether the live copy has the command: the checkpoint has passed it, and did not skip it because its key is parked. */
async function includes({ live, parked }: Reached, target: Target, seq: string): Promise<boolean> {
  const { source } = target
  if (!hasPassed(live, target)) return false
  const gaps = parked.filter(
    ({ role, aggregate, oldest }) => role === 'live' && aggregate === source.name && oldest > 0,
  )
  if (gaps.length === 0) return true
  const text = 'SELECT e.key, e.revision FROM holdfast_event e WHERE e.seq = ?'
  const [row] = await source.query(text, BigInt(seq))
  return !gaps.some(
    ({ key, oldest }) => key === textOf(row?.key) && oldest <= Number(row?.revision),
  )
}

export function createPositionWaiter({
  node,
  name,
  sources,
  hasTables,
  canErase,
  model,
  stopped,
  progress,
}: Projector): (seq: string, timeoutMs: number, signal: AbortSignal | undefined) => Promise<void> {
  const { timers } = node.runtime
  const subject = `the projection "${name}"`
  /** The `reject` of every wait, for a shutdown. */
  const stops = subscribers<unknown>()
  stopped.addEventListener('abort', () => stops.notify(stopped.reason))
  let polling: Promise<Reached> | undefined

  async function poll(): Promise<Reached> {
    try {
      const { live } = await model.checkpoints()
      return { live, parked: live.hasGaps ? await model.parked() : [] }
    } finally {
      polling = undefined
    }
  }

  async function requireNoRetiredTables(): Promise<void> {
    const tables = await model.retiredTables()
    if (tables.length === 0) return
    throw new ConfigurationError(
      `the key is erased, but its rows may remain in ${tables.join(', ')}, which ${subject} no longer writes; drop those tables, or rename them and erase from them yourself`,
    )
  }

  async function waitFor(seq: string, ended: AbortSignal): Promise<void> {
    const wakes = notifier(timers)
    let targets: readonly Target[] | undefined
    let notified: Checkpoint | undefined
    /** Read once, so that later erasures do not prolong the wait. */
    let unerased: number | undefined
    const isPassed = (live: Checkpoint) => (targets ?? []).every((at) => hasPassed(live, at))
    const unlisten = progress.add((live) => {
      notified = live
      if (isPassed(live)) wakes.notify()
    })
    ended.addEventListener('abort', unlisten)

    async function isVisible(): Promise<boolean> {
      targets ??= await locate(sources, seq)
      if (targets === undefined) return false
      const isErasure = targets.some((at) => at.isErasure)
      if (isErasure && !canErase) throw cannotEraseError(name)
      // A notification saves the poll, unless the command may be among those of a parked key.
      if (!isErasure && notified && !notified.hasGaps && isPassed(notified)) return true
      polling ??= poll()
      const reached = await polling
      const answers = await Promise.all(targets.map((at) => includes(reached, at, seq)))
      if (answers.includes(false)) return false
      if (!isErasure || !hasTables) return true
      // The rows of an erased key may last until a rebuild has replaced the tables.
      unerased ??= await model.unerasedGeneration()
      if (reached.live.generation <= unerased) return false
      await requireNoRetiredTables()
      return true
    }

    for (let round = 1; !ended.aborted; round += 1) {
      try {
        if (await isVisible()) return
      } catch (error) {
        // Any other failure ends in the caller's timeout, and the projector reports the outage.
        if (outcomeOf(error) === 'invalid') throw error
      }
      await wakes.wait({ timeoutMs: exponentialMs(pollBackoff, round), signal: ended })
    }
  }

  return (seq, timeoutMs, signal) => {
    const ended = new AbortController()
    return new Promise<void>((resolve, reject) => {
      const cancel = (): void =>
        reject(new CancelledError('the wait was aborted', { cause: signal?.reason }))
      if (signal?.aborted) return cancel()
      if (stops.size >= waitersMax) {
        throw new LimitExceededError(`${waitersMax} calls are already waiting for ${subject}`)
      }
      const late = `${subject} has not reached position ${seq} within ${timeoutMs} ms; the command is stored`
      const timer = timers.schedule(timeoutMs, () =>
        reject(new DeadlineExceededError('unknown', late)),
      )
      const leave = stops.add(reject)
      signal?.addEventListener('abort', cancel)
      ended.signal.addEventListener('abort', () => {
        timer.cancel()
        leave()
        signal?.removeEventListener('abort', cancel)
      })
      waitFor(seq, ended.signal).then(resolve, reject)
    }).finally(() => ended.abort(null))
  }
}

/**
 * Sends the acquisitions and releases of leases. Those of one event loop tick share a round trip and a commit.
 *
 * A batch is sorted by name, and its procedure replies in two ways. The steps that it ran as a set, without contention,
 * are bits of `done` and share one token. Each other step has an item in `replies`. One whose row was locked is
 * `skipped`, and is sent again alone.
 */
import { createBatcher } from '../../../core/primitives/calls/batcher.ts'
import type { LeaseReply } from '../../shared/lease-replies.ts'
import type { MysqlConnection } from '../client.ts'

/** The arguments of `holdfast_lease_step`. */
export interface LeaseStep {
  readonly name: string
  /** The attempt to end, or `*` to evict all holders. */
  readonly oldAttempt?: string
  readonly oldToken?: string
  readonly attempt?: string
  readonly ttlMs?: number
  readonly holder?: string
  readonly capacity?: number
  /** 1 or 0. Absent if the request does not wait. */
  readonly isFair?: number | undefined
}

export interface StepReply extends LeaseReply {
  readonly held: boolean
}

/** The result of `holdfast_lease_exchange_many`. */
interface BatchRow {
  readonly done: string
  readonly token: string
  readonly replies: string | null
}

/** The procedures keep a set of steps in 64 bits. */
const stepsMax = 64
/** Fewer steps cost less one by one than by sets. */
const plainStepsMin = 4

export function createExchange(
  connection: MysqlConnection,
): (step: LeaseStep) => Promise<StepReply> {
  async function sendAlone(step: LeaseStep): Promise<StepReply> {
    const { name, oldAttempt, oldToken, attempt, ttlMs, holder, capacity, isFair } = step
    const values = [name, oldAttempt, oldToken, attempt, ttlMs, holder, capacity, isFair]
    const [rows = []] = await connection.call(
      'holdfast_lease_exchange',
      values.map((value) => value ?? null),
    )
    return parseReply((rows[0] as { reply: string }).reply)
  }

  async function send(
    steps: readonly LeaseStep[],
  ): Promise<readonly (StepReply | Promise<StepReply>)[]> {
    // A single step can wait for its row, so it is not awaited here, where it would hold up later batches.
    if (steps.length === 1) return steps.map(sendAlone)
    const sorted = steps.toSorted(byName)
    const values = [JSON.stringify(sorted), sorted.length, plainStepMask(sorted)]
    const [rows = []] = await connection.call('holdfast_lease_exchange_many', values)
    const row = rows[0] as BatchRow
    const done = BigInt(row.done)
    const replies = (row.replies ?? '').split(',').values()
    const results = new Map<LeaseStep, StepReply | Promise<StepReply>>()
    for (const [index, step] of sorted.entries()) {
      if (done & bitOf(index)) {
        results.set(step, uncontendedReply(step, row))
        continue
      }
      const reply = replies.next().value as string
      results.set(step, reply === 'skipped' ? sendAlone(step) : parseReply(reply))
    }
    return steps.map((step) => results.get(step) as StepReply | Promise<StepReply>)
  }

  return createBatcher({
    sizeMax: stepsMax,
    inFlightMax: 4,
    failuresMax: 2,
    defer: setImmediate,
    send,
    sendAlone,
  })
}

/** The order in which every process locks the names. */
const byName = (one: LeaseStep, other: LeaseStep): number =>
  Number(one.name > other.name) - Number(one.name < other.name)

const bitOf = (index: number): bigint => 1n << BigInt(index)

/** The steps that `holdfast_lease_uncontended` may run. */
function plainStepMask(sorted: readonly LeaseStep[]): bigint {
  let mask = 0n
  let count = 0
  for (const [index, { name, attempt, oldAttempt, oldToken }] of sorted.entries()) {
    const sharesName = sorted[index - 1]?.name === name || sorted[index + 1]?.name === name
    const onlyAcquires = oldAttempt === undefined
    const onlyReleases = attempt === undefined && oldToken !== undefined
    if (sharesName || !(onlyAcquires || onlyReleases)) continue
    mask |= bitOf(index)
    count += 1
  }
  return count < plainStepsMin ? 0n : mask
}

function uncontendedReply({ ttlMs }: LeaseStep, { token }: BatchRow): StepReply {
  if (ttlMs === undefined) return { held: true, token: 0n, ms: 0 }
  return { held: false, token: BigInt(token), ms: ttlMs }
}

function parseReply(text: string): StepReply {
  const [held, token = '0', us] = text.split(' ')
  return { held: held === '1', token: BigInt(token), ms: Number(us) / 1_000 }
}

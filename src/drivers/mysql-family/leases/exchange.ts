/**
 * Sends the acquisitions and releases of leases. Those of one event loop tick share a round trip and a commit.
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
    const { held, token, ms } = rows[0] as { held: number; token: string; ms: number }
    return { held: Number(held) === 1, token: BigInt(token), ms }
  }

  async function send(
    steps: readonly LeaseStep[],
  ): Promise<readonly (StepReply | Promise<StepReply>)[]> {
    // A single step can wait for its row, so it is not awaited here, where it would hold up later batches.
    if (steps.length === 1) return steps.map(sendAlone)
    const sorted = steps.toSorted(byName)
    const [rows = []] = await connection.call('holdfast_lease_exchange_many', [
      JSON.stringify(sorted),
    ])
    const replies = (rows[0] as { replies: string }).replies.split(',')
    return steps.map((step) => {
      const reply = replies[sorted.indexOf(step)] as string
      return reply === 'skipped' ? sendAlone(step) : parseReply(reply)
    })
  }

  return createBatcher({
    sizeMax: 64,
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

function parseReply(text: string): StepReply {
  const [held, token = '0', us] = text.split(' ')
  return { held: held === '1', token: BigInt(token), ms: Number(us) / 1_000 }
}

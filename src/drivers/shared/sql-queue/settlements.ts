/**
 * Finds the settlements that a SQL server refuses, so that the others and the heartbeat go through.
 */
import { errorMessage } from '../../../core/errors/describe-error.ts'
import { isRefusedValue } from '../../../core/primitives/calls/batcher.ts'
import type { SettledDelivery } from '../pull-consumer/pull-consumer.ts'

const reasonLengthMax = 4_096

/** Every encoding has these characters. */
const toAscii = (text: string): string =>
  text
    .replaceAll(/[^ -~\n\t]/g, (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`)
    .slice(0, reasonLengthMax)

/**
 * Sends the settlements in ever smaller parts. A message whose settlement is refused becomes a dead letter, because it
 * would be refused again after each delivery. If that is refused too, it stays with its consumer until that leaves.
 * @returns the server's error for each settlement that did not get its outcome.
 */
export async function settleSeparately(
  settlements: readonly SettledDelivery[],
  send: (part: readonly SettledDelivery[]) => Promise<unknown>,
): Promise<ReadonlyMap<SettledDelivery, unknown>> {
  const refusals = new Map<SettledDelivery, unknown>()
  const trySend = (part: readonly SettledDelivery[]): Promise<unknown> =>
    send(part).then(
      () => undefined,
      (error: unknown) => (isRefusedValue(error) ? error : Promise.reject(error)),
    )

  async function deadLetter(entry: SettledDelivery, error: unknown): Promise<void> {
    const { delivery, settlement } = entry
    const requested = settlement.outcome === 'dead' ? settlement : undefined
    const refused = `the store refused to settle it as "${settlement.outcome}": ${errorMessage(error)}`
    for (const reason of requested ? [requested.reason, refused] : [refused]) {
      const dead = { ...requested, outcome: 'dead', reason: toAscii(reason) } as const
      if ((await trySend([{ delivery, settlement: dead }])) !== undefined) continue
      if (requested === undefined) refusals.set(entry, error)
      return
    }
    refusals.set(entry, error)
  }

  async function settle(part: readonly SettledDelivery[]): Promise<void> {
    const error = await trySend(part)
    if (error === undefined) return
    if (part.length === 1) return deadLetter(part[0] as SettledDelivery, error)
    const middle = Math.ceil(part.length / 2)
    await settle(part.slice(0, middle))
    await settle(part.slice(middle))
  }

  // If this is refused, no settlement is at fault.
  await send([])
  await settle(settlements)
  return refusals
}

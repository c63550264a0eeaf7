/** Compares the databases with what the callers were told. It reads none of Holdfast's tables. */
import type { Books } from './databases.ts'
import { legNames, type Transfer } from './workload.ts'

export interface Outcome {
  readonly transfer: Transfer
  /** Every status that the caller got. Only the sender of a message is left with `unknown`. */
  readonly told: string[]
  /** Set when the caller has finished with it. */
  durationMs?: number
}

/** Three-phase commit takes a database that is silent for this long for crashed, so a stall voids its guarantee. */
const silenceMs = 5_000

/** @returns the violations. */
export function check(outcomes: readonly Outcome[], books: Books): string[] {
  const violations: string[] = []
  const written = new Map<string, string[]>()
  for (const { id, leg, operation } of books.entries) {
    written.set(`${id} ${leg}`, [...(written.get(`${id} ${leg}`) ?? []), operation])
  }
  let total = books.accounts.reduce((sum, { balance }) => sum + balance, 0)
  for (const { transfer, told, durationMs = 0 } of outcomes) {
    const { id, protocol, debit, fee, credits } = transfer
    const legs = [debit, fee, ...credits]
    if (protocol === '3pc' && told.includes('mixed') && durationMs >= silenceMs) {
      for (const { name, cents } of legs) if (written.has(`${id} ${name}`)) total -= cents
      continue
    }
    const effects = legNames.map((leg) => written.get(`${id} ${leg}`)?.join('+') ?? 'none')
    const allAre = (...legal: string[]) => effects.every((effect) => legal.includes(effect))
    const isCommitted = allAre('apply', 'try+confirm') && !legs.some(({ isRefused }) => isRefused)
    const isRolledBack = allAre('none', 'apply+undo', 'try+cancel')
    const agrees: Record<string, boolean> = {
      committed: isCommitted,
      'rolled-back': isRolledBack,
      unknown: isCommitted || isRolledBack,
    }
    if (told.length === 0 || !told.every((status) => agrees[status]))
      violations.push(`${id}: its caller got [${told}], and its effects are [${effects}]`)
  }
  return [
    ...(total === 0 ? [] : [`the balances add up to ${total}`]),
    ...violations,
    ...books.accounts.flatMap(({ id, held }) => (held === 0 ? [] : `${id} holds ${held}`)),
    ...books.prepared.map((branch) => `${branch} is prepared`),
    ...books.locked.map((id) => `${id} is locked`),
  ]
}

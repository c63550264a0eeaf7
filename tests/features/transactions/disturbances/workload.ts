/** A transfer debits one account in the east, and credits three in the west. */
import { seededRandom } from '../../jobs/disturbances/workload.ts'

export const protocols = ['tcc', 'saga', 'xa', '2pc', '3pc', 'message', 'outbox'] as const
export type Protocol = (typeof protocols)[number]
export const isMessage = (protocol: Protocol): boolean =>
  protocol === 'message' || protocol === 'outbox'

/** Each protocol has a caller that the test can hold in each phase, and a free one that competes for their rows. */
export const phases = ['undecided', 'decided'] as const
export type Phase = (typeof phases)[number]
export type Caller = Phase | 'free'

export const legNames = ['debit', 'fee', 'credit0', 'credit1'] as const
export const accounts: readonly string[] = protocols.flatMap((protocol) =>
  phases.flatMap((phase) => legNames.map((leg) => `${protocol}.${phase}.${leg}`)),
)
export const idPattern = new RegExp(`(${protocols.join('|')})-[a-z]+-\\d+`)

export type Transfer = ReturnType<typeof createTransfer>

export function createTransfer(seed: number, protocol: Protocol, caller: Caller, count: number) {
  const id = `${protocol}-${caller}-${count}`
  const random = seededRandom(seed, id)
  const owner = caller === 'free' ? random.pick(phases) : caller
  const cents = random.between(1, 1_000)
  // A message cannot be rolled back by its receiver, nor a saga after its pivot.
  const refusable = isMessage(protocol)
    ? ['debit']
    : legNames.filter((name) => protocol !== 'saga' || name !== 'fee')
  const refused = random.between(1, 5) === 1 ? random.pick(refusable) : undefined
  const leg = (name: string, amount = cents) => ({
    id,
    name,
    account: `${protocol}.${owner}.${name}`,
    cents: amount,
    isRefused: name === refused,
  })
  return {
    id,
    protocol,
    caller,
    debit: leg('debit', -3 * cents),
    fee: leg('fee'),
    credits: [leg('credit0'), leg('credit1')],
  }
}

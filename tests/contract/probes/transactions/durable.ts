/**
 * What the probes of sagas, TCC and the commit protocols share.
 */
import { check } from '../../harness/checks.ts'
import { inOrder } from '../jobs/shared.ts'

export const timeoutMs = 60_000

/** A deploy adds a version, and keeps the old one. */
export const inVersions = (version: number, define) =>
  [1, 2]
    .slice(0, version)
    .map((one) => define({ version: one, ttlMs: 60_000 }))
    .at(-1)

export const begin = (transactions, { id, padding }) => transactions.begin({ id, padding }, { id })

export async function commit(transactions, { id }) {
  const { status, reason } = await transactions.run({ id }, { id })
  check(status === 'committed', `${status}: ${reason}`)
}

/** A running transaction changes by itself, so the pairs of the rule on order cannot compare its state. */
export async function cancelInOrder(scene) {
  const start = (transactions, id) => begin(transactions, { id })
  const cancel = (transactions, id) => transactions.cancel(id, 'not needed')
  // A cancel that comes first keeps the transaction from ever starting.
  await inOrder(
    [cancel, start],
    (_, id, [isCancelled]) => isCancelled && scene.callsOf(id).length === 0,
  )(scene)
}

export const durable = {
  callback: 'worker',
  hasBackgroundWork: true,
  waits: {
    'run: signal': (transactions, _, limit) => transactions.run({ id: 'limited' }, limit),
    'wait: signal': (transactions, key, limit) => transactions.wait(key, limit),
    'wait until decided: signal': (transactions, key, limit) =>
      transactions.wait(key, { ...limit, until: 'decided' }),
  },
  reads: { find: (transactions, key) => transactions.find(key) },
} as const

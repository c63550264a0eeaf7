import { inspect, isDeepStrictEqual } from 'node:util'
import { yearMs } from '../waiting.mjs'

export const text = 'Grüße 肥皂 🐙 \\ \' "'
export const secrets = ['0123456789abcdef'.repeat(4)]

/** A server's clock cannot be set, so what must not expire or become due in an old dump gets this duration. */
export const decadesMs = 50 * yearMs

/** A value that JSON would damage. */
export const rich = () => ({
  text,
  at: new Date('2026-01-02T03:04:05.006Z'),
  cents: 2n ** 70n,
  stock: new Map([['soap', 3]]),
  tags: new Set(['new']),
  bytes: Uint8Array.of(0, 255),
  note: undefined,
})

/** @returns `true`, or the value that came instead. */
export const isRich = (value) => isDeepStrictEqual(value, rich()) || inspect(value)

export const pick = (value, ...names) =>
  Object.fromEntries(names.map((name) => [name, value?.[name]]))

/**
 * A node whose writes to jobs hang while `isCut(name)` holds, as if its process had crashed between two writes. In the
 * reader it is an ordinary node.
 */
export function nodeWithCut({ mode, newNode, drivers }, namespace, isCut) {
  if (mode === 'read') return newNode({ namespace })
  async function open(context) {
    const stores = await drivers.jobs.open(context)
    const exchange = (name, ...rest) =>
      isCut(name) ? new Promise(() => {}) : stores.jobs.exchange(name, ...rest)
    return { ...stores, jobs: { ...stores.jobs, exchange } }
  }
  return newNode({ namespace, jobs: { ...drivers.jobs, open } })
}

/** Commits what `write(tx)` gives to an outbox after its relay has stopped, so the row stays. */
export async function leaveInOutbox(own, relay, write) {
  const count = async () => (await own.query('SELECT seq FROM holdfast_outbox')).length
  const before = await count()
  const { tx, ask, release } = await own.database.session()
  await ask('BEGIN')
  await write(tx)
  const stopped = relay.stop()
  if (own.database.dialect !== 'sqlite') await stopped
  await ask('COMMIT')
  release(true)
  await stopped
  if ((await count()) !== before + 1) throw new Error('the relay was faster')
}

// What waiting costs on a real engine: the questions of one waiter and of 10,000 for a held key, over the same seconds.
import { setTimeout as sleep } from 'node:timers/promises'
import { holdfast } from 'holdfast'
import { lock } from 'holdfast/coordination'
import { drivers, wrapped } from './drivers.mjs'

export const waitersMs = 3_000

/** Also tries a time to live that no engine keeps. */
export async function waitingCost(engine, urls) {
  const questions = { one: 0, many: 0, short: 0 }
  const driver = await drivers[engine](urls)
  const counting = wrapped(driver, (store) => ({
    acquire(request) {
      questions[request.name.split('/').at(-1)] += 1
      return store.acquire(request)
    },
  }))
  const nodes = [driver, counting].map((leases) =>
    holdfast({ namespace: 'waiters', leases, observe: [] }),
  )
  const { line, ttlMinMs } = (await nodes[1].port('leases')).capabilities
  // A lock for each key: 10,000 waiters are all that one lock takes.
  const acquire = (node, key) => lock(node, key, { ttlMs: 60_000, fence: false }).acquire(key)
  await Promise.all([acquire(nodes[0], 'one'), acquire(nodes[0], 'many')])
  const keys = ['one', ...Array(10_000).fill('many')]
  const waits = Promise.allSettled(keys.map((key) => acquire(nodes[1], key)))
  await sleep(waitersMs)
  const tooShort = async () =>
    lock(nodes[1], 'b', { ttlMs: ttlMinMs - 1, fence: false }).acquire('short')
  const { code, message } = await tooShort().catch((error) => error)
  await nodes[1].stop()
  const waited = (await waits).filter(({ reason }) => reason?.code === 'closed').length
  await nodes[0].stop()
  return { line, waited, questions, ttlMinMs, tooShort: { code, message } }
}

import { expect, it } from 'vitest'
import { election, lock } from '../../../../src/api/coordination.ts'
import { queue } from '../../../../src/api/messaging.ts'
import { client, procedure, serve, service } from '../../../../src/api/services.ts'
import type { HoldfastNode } from '../../../../src/core/ports/node.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { withNode } from '../../../../src/testing/with-node.ts'
import { offerOperatorCommands } from '../../../../src/tools/console/publishing/operator-commands.ts'

async function operated(node: HoldfastNode) {
  offerOperatorCommands(node)
  await node.start()
  return (command: string, input: object) => node.ask(node.runtime.identity.process, command, input)
}

it(
  'a paused consumer finishes what it has and takes no more; a quick resume keeps its concurrency',
  withNode(async ({ node }) => {
    const { timers } = node.runtime
    const jobs = queue<number>(node, 'jobs')
    const seen: string[] = []
    jobs.consume(
      async (job) => {
        seen.push(`+${job}`)
        await sleep(timers, 5_000)
        seen.push(`-${job}`)
      },
      { concurrency: 1 },
    )
    const request = await operated(node)
    for (const job of [1, 2, 3]) await jobs.send(job)
    async function act(action: string, thenMs: number): Promise<void> {
      await request('consumers/pause', { name: 'jobs', action })
      await sleep(timers, thenMs)
    }
    await act('resume', 2_000)
    await act('pause', 60_000)
    expect(seen.join('')).toBe('+1-1')
    for (const action of ['resume', 'pause', 'resume', 'pause']) await act(action, 500)
    await act('resume', 60_000)
    expect(seen.join('')).toBe('+1-1+2-2+3-3')
  }),
)

it(
  'a drained service gets no calls until it is put back',
  withNode(async ({ node }) => {
    const stock = service('stock', { procedures: { count: procedure<null, number>() } })
    serve(node, stock, { count: () => 7 })
    const caller = client(node, stock, { timeoutMs: 1_000 })
    const request = await operated(node)
    const sections = await node.publications.read()
    const name = Object.keys(sections)
      .find((section) => section.startsWith('serving/'))
      ?.slice(8)
    for (const [action, response] of [
      ['pause', 'not-applied'],
      ['resume', 7],
    ]) {
      await request('services/pause', { name, action })
      await sleep(node.runtime.timers, 3_000)
      expect(await caller.count(null).catch(({ outcome }) => outcome)).toBe(response)
    }
    expect(await node.publications.read()).toMatchObject({ rpc: { role: 'server' } })
  }),
)

it(
  'an old page neither evicts a later holder nor ends a later term',
  withNode(async ({ node }) => {
    const { timers } = node.runtime
    const terms: string[] = []
    election(node, 'billing', { ttlMs: 3_000 }).lead(({ token, signal }) => {
      terms.push(String(token))
      return sleep(timers, 3_600_000, { signal })
    })
    const ledger = lock(node, 'ledger', { ttlMs: 3_000 })
    const request = await operated(node)
    const first = await ledger.acquire('today')
    await sleep(timers, 2_000)
    const evict = () =>
      request('leases/evict', { name: 'lock/ledger/today', token: String(first.token) })
    const resign = () => request('elections/resign', { name: 'billing', token: terms[0] })
    await Promise.all([evict(), resign()])
    await sleep(timers, 2_000)
    const second = await ledger.acquire('today')
    for (const again of [evict, resign])
      await expect(again()).rejects.toMatchObject({ code: 'refused' })
    await sleep(timers, 2_000)
    expect([first.isHeld(), second.isHeld(), terms.length]).toEqual([false, true, 2])
  }),
)

import process from 'node:process'
import { expect, it } from 'vitest'
import { partitionedNetwork } from './network.ts'

it('SM-7, GO-3, GO-4: both sides of a partition go on, and reunite; so do a paused and a killed member', async (context) => {
  const program = new URL('gossip.live-child.mjs', import.meta.url)
  const network = await partitionedNetwork<string>(context, program, ['a', 'b', 'c'])
  async function see(names: string, command: string, expected: string): Promise<void> {
    for (const name of names) {
      await expect.poll(() => network.call(name, command), { timeout: 100_000 }).toBe(expected)
    }
  }
  for (const item of ['soap', 'tea']) await network.call('a', 'add', item)
  await see('abc', 'state', 'soap,tea 2')
  await see('abc', 'members', 'abc abc')

  network.partition('c')
  await network.call('c', 'add', 'tea')
  for (const item of ['soap', 'tea']) await network.call('a', 'delete', item)
  await network.call('b', 'add', 'rice')
  await see('ab', 'members', 'ab ab')
  await see('c', 'members', 'c c')
  await see('ab', 'state', 'rice 3')
  await see('c', 'state', 'soap,tea 3')
  network.heal()
  await see('abc', 'members', 'abc abc')
  await see('abc', 'state', 'rice,tea 4')

  const pid = await network.call<number>('a', 'pid')
  process.kill(pid, 'SIGSTOP')
  await see('bc', 'members', 'bc bc')
  process.kill(pid, 'SIGCONT')
  await network.kill('b')
  await see('ac', 'members', 'ac ac')
  await network.start('b')
  await see('abc', 'members', 'abc abc')
  await see('abc', 'state', 'rice,tea 4')
})

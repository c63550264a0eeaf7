import type { Cut } from 'holdfast/coordination'
import { expect, it } from 'vitest'
import { partitionedNetwork } from './network.ts'

const total = ({ states, inFlight }: Cut<number, number>): number =>
  [...states.values(), ...inFlight.map(({ message }) => message)].reduce(
    (sum, cents) => sum + cents,
  )

it('CL-1, CL-3, CL-4: no cut in a partition or after a restart, and every cut has all the money', async (context) => {
  const program = new URL('snapshot.live-child.mjs', import.meta.url)
  const network = await partitionedNetwork(context, program, ['a', 'b', 'c'])
  const take = (timeoutMs = 100_000) => network.call<Cut<number, number>>('a', 'take', timeoutMs)
  const refusal = { code: 'deadline-exceeded', outcome: 'not-applied' }
  expect(total(await take())).toBe(3_000)

  network.partition('c')
  await expect(take(1_000)).rejects.toMatchObject(refusal)
  const spanning = take()
  await expect(take(100)).rejects.toMatchObject(refusal)
  network.heal()
  const cut = await spanning
  expect(total(cut)).toBe(3_000)
  expect(cut.inFlight.length).toBeGreaterThan(0)

  await network.kill('b')
  await network.start('b')
  await expect(take(500)).rejects.toMatchObject(refusal)
  await network.call('b', 'restore', cut)
  expect(total(await take())).toBe(3_000)
})

/** The faults of the world, seen at the heartbeats of the ring's servers; and links from untrusted sources. */
import { expect, it } from 'vitest'
import { ring } from '../../../../src/tools/lab/experiments/ring/ring.ts'
import { parseLink } from '../../../../src/tools/lab/world/link.ts'
import { actionsMax, runMsMax, World } from '../../../../src/tools/lab/world/world.ts'

const run = (actions: string) => World.replay(ring, parseLink(`#ring&do=${actions}&end=960`))
const sentBy = ({ network }: World, id: string) => network.flights.filter(({ from }) => from === id)

it('a slow clock fires a quarter of its timers, and a dead or paused member none', async () => {
  const world = await run('0-slow-b~0-kill-c~0-pause-d')
  expect([...'abcd'].map((id) => sentBy(world, id).length)).toEqual([12, 3, 0, 0])
})

it('a cut link loses messages until it is joined', async () => {
  const world = await run('0-cut-ar~500-join-ar')
  const lost = world.network.flights.filter(({ lostMs }) => lostMs !== undefined)
  expect(lost).toEqual(sentBy(world, 'a').slice(0, 6))
})

it('messages wait for a paused member, and not for a dead one', async () => {
  const all = (atMs: number, verb: string) =>
    [...'abcd'].map((id) => `${atMs}-${verb}-${id}`).join('~')
  const servedAt = async (stop: string, go: string) => {
    const { scene } = await run(`0-route-r~${all(0, stop)}~${all(100, go)}`)
    return scene.notes.find(({ kind }) => kind === 'served')?.atMs
  }
  expect(await servedAt('pause', 'resume')).toBe(101)
  expect(await servedAt('kill', 'start')).toBeUndefined()
})

it('a fork has the same past and none of the later actions', async () => {
  const world = await run('100-kill-a~600-kill-b')
  const fork = await world.fork(500)
  expect(fork.scene).toEqual(world.sceneAt(500))
  expect(fork.actions).toHaveLength(1)
})

it('a hostile link is bounded, and its impossible actions are left out', async () => {
  const link = parseLink(`#ring&v=<b>&seed=-1&end=${'9'.repeat(400)}&do=${'1-kill-a~'.repeat(999)}`)
  expect(link).toMatchObject({ version: undefined, seed: 7, endMs: runMsMax })
  expect(link.actions).toHaveLength(actionsMax)
  const world = await run(
    '1-constructor-a~1-kill-z~1-cut-ab~1-route-a~1-next-step~1-start-a~x~99999-kill-a',
  )
  expect(world.actions).toEqual([])
})

/** Every experiment without a browser: its tour, its counterexample, and random actions. */
import { describe, expect, it } from 'vitest'
import { createDraws } from '../../../../src/testing/simulator/seeded-random.ts'
import { cap, findStaleRead } from '../../../../src/tools/lab/experiments/cap/cap.ts'
import { experiments } from '../../../../src/tools/lab/experiments/catalogue.ts'
import { swim } from '../../../../src/tools/lab/experiments/swim/swim.ts'
import { table } from '../../../../src/tools/lab/experiments/table/table.ts'
import type { Experiment } from '../../../../src/tools/lab/world/experiment.ts'
import { linksOf } from '../../../../src/tools/lab/world/experiment.ts'
import { isBroken, lastNote } from '../../../../src/tools/lab/world/goals.ts'
import { formatLink, parseLink } from '../../../../src/tools/lab/world/link.ts'
import { newWorld, playCounterexample, playTour } from '../../../../src/tools/lab/world/tour.ts'
import { World } from '../../../../src/tools/lab/world/world.ts'

const seeds = Number(process.env.HOLDFAST_SEEDS ?? 1)

const linkTo = ({ experiment, seed, actions, nowMs }: World): string =>
  formatLink({
    page: experiment.id,
    seed,
    actions,
    endMs: nowMs,
    atMs: undefined,
    version: undefined,
  })

async function actAtRandom(experiment: Experiment, seed: number): Promise<World> {
  const world = await newWorld(experiment, seed)
  const draws = createDraws(seed)
  const requests = experiment.requests.flatMap(({ verb }) => [verb, verb, verb])
  const verbs = [
    ...requests,
    ...'kill start start start pause resume resume cut join join slow right'.split(' '),
  ]
  while (world.nowMs < 2_000) {
    const verb = draws.pick(verbs.filter((one) => one !== experiment.counterexample?.fault))
    const targets =
      verb === 'cut' || verb === 'join' ? linksOf(experiment) : Object.keys(experiment.places)
    await world.act([verb, draws.pick(targets)])
    await world.runTo(world.nowMs + draws.below(50))
  }
  return world
}

describe.each(experiments)('$id', (experiment) => {
  const splits = experiment.id === '3pc'

  it('the tour reaches its promise', async () => {
    const { scene } = await playTour(experiment)
    expect(scene.progress).toMatchObject({ step: 2, goal: experiment.tour[2].goals.length })
    expect(isBroken(scene)).toBe(splits)
  })

  it('random actions crash nothing, break nothing, and replay from their link', async () => {
    for (let seed = 1; seed <= seeds; seed++) {
      const world = await actAtRandom(experiment, seed)
      const link = linkTo(world)
      expect(
        world.scene.notes.filter(({ kind }) => kind === 'crashed'),
        link,
      ).toEqual([])
      if (!splits) expect(world.scene.violations.filter(Boolean), link).toEqual([])
      for (const scene of world.scenes) {
        const words = JSON.stringify([experiment.headline(scene), experiment.table(scene)])
        if (/undefined|NaN/.test(words)) expect.fail(`${link}: ${words}`)
      }
      const again = await World.replay(experiment, parseLink(link))
      expect(JSON.stringify([again.scene, again.network.flights]), link).toBe(
        JSON.stringify([world.scene, world.network.flights]),
      )
    }
  })
})

it.each(experiments.filter((one) => one.counterexample))(
  '$id: the counterexample breaks an invariant, and only by its fault',
  async (experiment) => {
    const { scene, seed, actions, nowMs: endMs } = await playCounterexample(experiment)
    expect(isBroken(scene)).toBe(true)
    const others = actions.filter(({ action }) => action[0] !== experiment.counterexample?.fault)
    expect(isBroken((await World.replay(experiment, { seed, endMs, actions: others })).scene)).toBe(
      false,
    )
  },
)

it('the lookup of the hash table takes several hops, as its lesson says', async () => {
  const { scene } = await playTour(table, { step: 1, goal: 1 })
  expect(lastNote(scene, 'got')?.text[0]).toMatch(/finds A \(hops: [234]/)
})

it('SWIM suspects nobody because of one bad link, as its lesson says', async () => {
  const { scene } = await playTour(swim, { step: 1, goal: 0 })
  expect(scene.notes.map(({ kind }) => kind)).toEqual(['cut', 'relayed', 'join'])
})

it('CAP: each weaker consistency answers one more reader of the split keyspace', async () => {
  const { scene } = await playTour(cap)
  const results = (cap as Experiment)
    .table(scene)
    .rows.map(([, ...cells]) =>
      cells
        .map((cell) => (typeof cell === 'object' && 'chips' in cell ? cell.chips[0]?.label : cell))
        .join(' '),
    )
  expect(results).toEqual(['B ✕ ✕ ✕', 'B A ✕ ✕', 'B A A ✕', 'B A A A'])
  // The invariant would find it if a session read gave what the eventual one did.
  expect(findStaleRead(scene, 'eventual')?.[0]).toBe('u did not see B.')
})

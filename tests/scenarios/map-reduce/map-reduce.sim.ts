/**
 * Batch jobs under faults: three machines run a map-reduce and a training over a bucket, and are killed, paused and cut off.
 * The bucket is a model outside all machines. It is sometimes very slow, and it loses or damages two blocks.
 *
 * The checkers:
 *   wrong-answer  The results equal those of one loop, in the order of the values too, and each record counts once.
 *   wrong-model   The regression finds the line that the textbook formula gives.
 *   no-progress   Both jobs end, and after `retainMs` no object and no record is left.
 */
import { jsonLines, linearRegression, mapReduce, training } from '../../../src/api/compute.ts'
import { type Runtime, sleep } from '../../../src/api/runtime.ts'
import type { FileSource, ObjectStore } from '../../../src/core/ports/data/object-store.ts'
import type { HoldfastNode } from '../../../src/core/ports/node.ts'
import type { World } from '../../../src/testing/world.ts'
import { asLines, grouped, listed, recordKeys } from './fixture.sim.ts'

const numbers = Array.from({ length: 60 }, (_, index) => 100 + index)
const file = new TextEncoder().encode(asLines(numbers))
const map = (number: number) => [[`key ${number % 7}`, String(number).repeat(1_000)] as const]
const expected = JSON.stringify(grouped(numbers.flatMap(map)))
/** Of the least-squares line through the squares of evenly spaced numbers: twice their mean. */
const expectedSlope = 259
const limits = { ttlMs: 2_000, retainMs: 40_000 }

interface Bucket {
  readonly objects: Map<string, Uint8Array>
  lossesLeft: number
}

function clientOf({ timers, random }: Runtime, bucket: Bucket): ObjectStore & FileSource {
  const { objects } = bucket
  const travel = (usualMs: number) =>
    sleep(timers, usualMs * (random.fraction('bucket') < 0.05 ? 12 : 1))
  return {
    location: 'the bucket',
    async *find(path) {
      yield { path, sizeBytes: file.length, revision: '1' }
    },
    read: (_file, position, length) =>
      travel(300).then(() => file.slice(position, position + length)),
    create: (key, bytes) => travel(100).then(() => objects.set(key, bytes).has(key)),
    async get(key) {
      await travel(20)
      const bytes = objects.get(key)
      if (bytes && bucket.lossesLeft > 0 && random.fraction('loss') < 0.1) {
        bucket.lossesLeft -= 1
        if (bucket.lossesLeft === 0) objects.delete(key)
        else objects.set(key, bytes.with(100, 'x'.charCodeAt(0)))
      }
      return objects.get(key)
    },
    async *list(folder) {
      for (const key of [...objects.keys()])
        if (key.startsWith(folder)) yield key.slice(folder.length + 1)
    },
    delete: (key) => travel(5).then(() => void objects.delete(key)),
  }
}

function defineJobs(node: HoldfastNode, bucket: Bucket) {
  const open = async () => clientOf(node.runtime, bucket)
  const options = { ...limits, from: { fileSource: open } }
  return {
    groups: mapReduce(node, 'groups', {
      ...options,
      shuffle: { objectStore: open },
      map,
      reduce: (_key, values) => [...values],
    }),
    line: training(node, 'line', {
      ...options,
      learner: linearRegression(),
      features: (number: number) => [number],
      label: (number) => number ** 2,
    }),
  }
}

export function jobsScenario(world: World): void {
  const objects = new Map<string, Uint8Array>()
  const bucket = { objects, lossesLeft: 2 }
  const event = (name: string): void => {
    if (['jobResumed', 'stragglerCopied', 'mapOutputLost'].includes(name)) world.reached(name)
  }
  async function main(node: HoldfastNode): Promise<void> {
    const { groups, line } = defineJobs(node, bucket)
    await node.start()
    await groups.begin(jsonLines('numbers', { splitBytes: 27 }), { id: 'one' })
    await line.begin(jsonLines('numbers', { splitBytes: 70 }), { id: 'one' })
  }
  for (const name of ['a', 'b', 'c']) world.process(name, main, { observe: [{ event }] })

  world.afterHealing('no-progress', async (runtime) => {
    const node = world.node(runtime, { observe: [] })
    const { groups, line } = defineJobs(node, { objects, lossesLeft: 0 })
    const [results, model] = await Promise.all([groups.wait('one'), line.wait('one')])
    if (JSON.stringify(await listed(results)) !== expected)
      world.fail('wrong-answer', 'the results differ')
    if (results.records !== numbers.length) world.fail('wrong-answer', `${results.records} records`)
    const [slope = 0] = model.parameters.weights
    if (Math.abs(slope - expectedSlope) > 1e-9) world.fail('wrong-model', `the slope is ${slope}`)
    const spaces = ['decision', 'map-reduce/groups', 'training/line']
    while (objects.size + (await recordKeys(node, ...spaces)).length > 0)
      await sleep(runtime.timers, 5_000)
    await node.stop()
  })
}

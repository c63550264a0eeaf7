/** Calls records, a state machine and a lock through every member, and records the histories. */
import { setTimeout as sleep } from 'node:timers/promises'
import {
  checkLinearizability,
  counter,
  counterexample,
  perKey,
} from '../../../../src/api/verification.ts'
import type { PartitionedNetwork } from '../../../core/protocols/partitions/network.ts'
import { recordModel } from '../../../scenarios/cluster/record-model.sim.ts'
import { seededRandom } from '../chaos/clients.mjs'

const models = { records: recordModel, counters: perKey(counter()) }

export function startWorkload(network: PartitionedNetwork<string>, names: string[], seed: number) {
  const histories = { records: [], counters: [] }
  const holds = []
  /** For each member and kind of write, when the latest successful one was called. */
  const succeededAt = new Map<string, number>()
  const keys = new Set<string>()
  let calls = 0
  let epoch = 0
  let isStopped = false

  async function recorded(history, name, input, command, ...values) {
    if (!network.isRunning(name)) return undefined
    const operation = { process: ++calls, input, calledAt: performance.now(), returnedAt: Infinity }
    history.push(operation)
    try {
      const output = await network.call(name, command, ...values)
      Object.assign(operation, { output, returnedAt: performance.now() })
      if (output !== 'conflict') succeededAt.set(`${name} ${command}`, operation.calledAt)
      return output
    } catch (error) {
      if (error.outcome === undefined) throw error
      const isRead = command === 'get' || command === 'count'
      if (isRead || error.outcome !== 'unknown') history.splice(history.lastIndexOf(operation), 1)
      return undefined
    }
  }

  const get = (name, key) => recorded(histories.records, name, { type: 'get', key }, 'get', key)
  const count = (name, key) =>
    recorded(histories.counters, name, { key, input: { type: 'read' } }, 'count', key)

  const steps = [
    async function compareAndSet(name, key) {
      const found = await get(name, key)
      if (found === undefined) return
      const input = { type: 'put', key, value: `${calls}`, expected: found.version ?? 'absent' }
      await recorded(histories.records, name, input, 'put', key, input.value, input.expected)
    },
    async function countOrIncrement(name, key, random) {
      if (random() < 0.4) return count(name, key)
      const input = { key, input: { type: 'add', amount: 1n } }
      return recorded(histories.counters, name, input, 'increment', key, `${calls}`)
    },
    async function holdLock(name) {
      const calledAt = performance.now()
      const hold = await network.call(name, 'hold').catch(() => undefined)
      if (hold === undefined) return
      holds.push(hold)
      succeededAt.set(`${name} hold`, calledAt)
    },
  ]

  const workers = names.flatMap((name, index) =>
    steps.map(async (step, number) => {
      const random = seededRandom(seed * 100 + index * 10 + number)
      while (!isStopped) {
        const key = `${epoch}-${Math.floor(random() * 2)}`
        keys.add(key)
        await step(name, key, random)
        await sleep(50 + random() * 300)
      }
    }),
  )

  return {
    histories,
    holds,
    /** Later calls use new keys, which keeps each history short enough to decide. */
    nextEpoch: () => void epoch++,
    /** The writes that have not succeeded through each of these members since then. */
    stalledSince: (atMs: number, members: string[]) =>
      members
        .flatMap((name) => ['put', 'increment', 'hold'].map((command) => `${name} ${command}`))
        .filter((write) => (succeededAt.get(write) ?? 0) < atMs),
    async stop() {
      isStopped = true
      await Promise.all(workers)
    },
    /** Reads every key once more, so that a lost write shows. */
    async readAll() {
      for (const key of keys) {
        for (const read of [get, count])
          while ((await read(names[0], key)) === undefined) await sleep(100)
      }
    },
  }
}

/** `ok`, or the verdict with the operations that contradict each other. */
export function check(kind: keyof typeof models, history) {
  const report = checkLinearizability(history, models[kind], { stepsMax: 1e9 })
  if (report.verdict !== 'violation') return report.verdict
  return counterexample(history, models[kind], report).map((index) => history[index])
}

/** The holds that began before the one before them had ended, or whose token did not grow. */
export function conflictingHolds(holds) {
  const sorted = holds.toSorted((one, other) => Number(one.from - other.from))
  return sorted.filter(
    (hold, index) =>
      index > 0 && (hold.from < sorted[index - 1].to || hold.token <= sorted[index - 1].token),
  )
}

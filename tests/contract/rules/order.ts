/**
 * Rule 6. One process's writes to one key take effect in the order of the calls.
 */
import { setTimeout } from 'node:timers/promises'
import { isDeepStrictEqual } from 'node:util'
import { check, names, succeeds, watch } from '../harness/checks.ts'
import { meter } from '../harness/meter.ts'
import { probes, type Rule } from '../harness/plan.ts'

const writingMethod =
  /^(set|add|tryAdd|replace|update|take|touch|renew|delete|remove|unset|erase|destroy|reset|resetKey|block|refund|increment|decrement|cancel|reschedule|signal)$/

/** What a caller learns from a write. The rule says nothing about one that the engine did not answer. */
const resultOf = async (write: () => unknown) => {
  try {
    const result = await write()
    return typeof result === 'object' ? 'an object' : String(result)
  } catch (error) {
    if (error instanceof TypeError) throw error
    return error.outcome === 'unknown' || error.code === 'unavailable' ? 'no answer' : error.code
  }
}

/** Two overlapping writes must have the results, and leave the state, that they have one after the other. */
async function checkPairs(scene) {
  const { methods, state, create } = scene.probe.writes
  const network = await meter(scene)
  // A worker would change the state by itself.
  const isWorker = scene.probe.callback === 'worker'
  const { feature } = await scene[isWorker ? 'define' : 'start']({ url: network.url })
  const all = Object.keys(methods)
  const call = (name, key, value) => resultOf(() => methods[name](feature, key, value))
  const schedules = {
    'in turn': (first) => first,
    'in one tick'() {
      network.reorders = true
    },
    async 'behind a slow request'() {
      network.holdBack = () => setTimeout(50)
      await setTimeout(10)
      network.holdBack = () => {}
    },
  }
  let rounds = 0
  /** Runs `first` before each method, on a key for each. */
  async function round(first: string, exists: boolean, between) {
    const keys = names(`${scene.namespace}-${++rounds}`, all.length)
    if (exists) await Promise.all(keys.map((key) => create?.(feature, key) ?? call(all[0], key, 1)))
    const firsts = Promise.all(keys.map((key) => call(first, key, 2)))
    const waiting = between(firsts)
    if (waiting) await waiting
    const seconds = Promise.all(keys.map((key, at) => call(all[at], key, 3)))
    const results = await succeeds(Promise.all([firsts, seconds]), `a write after ${first}`)
    network.reorders = false
    const stateOf = (key) => resultOf(async () => JSON.stringify(await state(feature, key)))
    return Promise.all(
      keys.map(async (key, at) => [results[0][at], results[1][at], await stateOf(key)]),
    )
  }
  const faults = new Map<string, string>()
  for (const first of all) {
    for (const exists of [true, false]) {
      const expected = await round(first, exists, schedules['in turn'])
      for (const schedule of ['in one tick', 'behind a slow request']) {
        for (const [at, found] of (await round(first, exists, schedules[schedule])).entries()) {
          if (isDeepStrictEqual(found, expected[at])) continue
          if ([...found, ...expected[at]].includes('no answer')) continue
          faults.set(`${first}, ${all[at]}`, `${schedule} gave ${found}, not ${expected[at]}`)
        }
      }
    }
  }
  check(faults.size === 0, [...faults].map((fault) => fault.join(': ')).join('; '))
}

export const order: Rule = {
  name: 'order',
  otherwise: 'It has no method that changes what an earlier call has stored under the same key.',
  cases: {
    pairs: { applies: (probe) => probe.writes, onEveryEngine: true, run: checkPairs },
    'every method': {
      isAudit: true,
      async run(scene) {
        const variants = probes.filter(({ name }) => name === scene.probe.name)
        const paired = variants.flatMap(({ writes, cases }) => [
          ...Object.keys(writes?.methods ?? {}),
          // A case that is named after a method tests its order.
          ...Object.keys(cases ?? {}).map((id) => id.replace('order/', '')),
        ])
        const { feature } = await scene.define()
        // A probe may return an object of several features.
        const missing = [feature, ...Object.values(feature ?? {})]
          .flatMap((part) => Object.entries(part ?? {}))
          .filter(([name, member]) => typeof member === 'function' && writingMethod.test(name))
          .map(([name]) => name)
          .filter((name) => !paired.includes(name))
        check(missing.length === 0, `"writes" lacks ${missing.join(', ')}`)
      },
    },
    overlapping: {
      applies: (probe) => probe.register,
      onEveryEngine: true,
      async run(scene) {
        const { write, remove, read } = scene.probe.register
        const network = await meter(scene)
        const { feature } = await scene.start({ url: network.url })
        // Opens several connections, between which requests can overtake each other.
        await Promise.all(names('warm', 6).map((key) => write(feature, key, 0)))
        const sequences = [
          [1, 2, 3, 4],
          [1, 2],
          ...(remove
            ? [
                [1, undefined],
                [1, undefined, 2],
              ]
            : []),
        ]
        for (const [at, values] of [...sequences, ...sequences].entries()) {
          const key = `key-${at}`
          const writes = []
          network.reorders = true
          for (const value of values) {
            writes.push(
              Promise.allSettled([
                value === undefined ? remove(feature, key) : write(feature, key, value),
              ]),
            )
            // The calls of one tick may be sent as one batch.
            if (at >= sequences.length) await setTimeout(2)
          }
          for (const [{ status, reason }] of await succeeds(Promise.all(writes), 'a write')) {
            check(status === 'fulfilled', `an overlapping write failed: ${reason?.message}`, reason)
          }
          network.reorders = false
          const found = await read(feature, key)
          check(found === values.at(-1), `the writes ${JSON.stringify(values)} left ${found}`)
        }
      },
    },
    queued: {
      applies: (probe) => probe.keys === 'exclusive',
      onEveryEngine: true,
      async run(scene) {
        const network = await meter(scene)
        const own = await scene.start({ url: network.url })
        await Promise.all(names('warm', 6).map((key) => own.complete(key)))
        network.reorders = true
        const ids = names('call', 9)
        const calls = []
        for (const id of ids) {
          calls.push(own.complete('key', id))
          watch(calls.at(-1))
          await setTimeout(2)
        }
        await Promise.all(calls)
        const served = scene.calls.map(({ id }) => id).filter((id) => ids.includes(id))
        check(served.join() === ids.join(), `served as ${served}`)
      },
    },
  },
}

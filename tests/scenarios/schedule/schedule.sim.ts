/**
 * A schedule under test: three processes on machines of their own define it, and are killed, paused and cut off while they
 * run what is due every two seconds; the store fares no better.
 *
 * The checkers:
 *   twice        What has ended does not begin again.
 *   lost         Of all due times since the first, none is left out.
 *   early        Nothing begins before it is due.
 *   no-progress  After healing it catches up with the present.
 */
import { schedule } from '../../../src/api/compute.ts'
import { sleep } from '../../../src/api/runtime.ts'
import type { World } from '../../../src/testing/world.ts'

const everyMs = 2_000

export function scheduleScenario(): (world: World) => void {
  return (world) => {
    const ended = new Set<number>()
    let firstMs = Number.POSITIVE_INFINITY
    const event = (name: string, fields: Readonly<Record<string, unknown>> = {}): void => {
      if (name === 'scheduledRunEnded') ended.add(Date.parse(String(fields.due)))
      if (name === 'scheduledRunRepeated') world.reached('a dead process was followed')
    }
    for (const name of ['a', 'b', 'c']) {
      world.process(
        name,
        async (node) => {
          const { clock, timers, random } = node.runtime
          schedule(node, 'report', {
            cron: '*/2 * * * * *',
            timeZone: 'UTC',
            missed: 'all',
            ttlMs: 1_500,
            crashesMax: 1_000,
            async run({ due, signal }) {
              const dueMs = due.getTime()
              firstMs = Math.min(firstMs, dueMs)
              if (ended.has(dueMs)) world.fail('twice', `${due.toISOString()} on ${name}`)
              if (clock.wallMs() < dueMs) world.fail('early', `${due.toISOString()} on ${name}`)
              await sleep(timers, random.fraction('work') * everyMs * 0.8, { signal })
            },
          })
          await node.start()
        },
        { observe: [{ event }] },
      )
    }
    world.afterHealing('no-progress', async ({ clock, timers }) => {
      const untilMs = Math.floor(clock.wallMs() / everyMs) * everyMs
      while (!ended.has(untilMs)) await sleep(timers, 500)
      for (let dueMs = firstMs; dueMs <= untilMs; dueMs += everyMs) {
        if (!ended.has(dueMs)) world.fail('lost', new Date(dueMs).toISOString())
      }
    })
  }
}

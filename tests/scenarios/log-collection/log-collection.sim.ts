/**
 * Log collection under faults. An application writes numbered lines in halves, and its file is rotated by renaming and by
 * copy and truncate. Two collectors of the same file are killed and paused, and their store fails.
 *
 * The checkers:
 *   lost, twice   After healing, the store has each line exactly once.
 *   order         The lines of one file are found in their order.
 */
import { sqlite } from '../../../src/api/drivers/sqlite.ts'
import { type Runtime, sleep } from '../../../src/api/runtime.ts'
import type { FaultKind } from '../../../src/api/testing.ts'
import { logs } from '../../../src/features/logs/logs.ts'
import type { World } from '../../../src/testing/world.ts'
import { started } from '../outbox/outbox.sim.ts'
import { append, contentOf, textsOf, truncate } from './log-files.sim.ts'

/** No power cut: it takes lines from the log file itself. */
export const logFaults: readonly FaultKind[] = ['kill', 'pause', 'slow-disk', 'sync-failure']

const filesCount = 4
/** Without a time, so that a line that is collected again gets another id. */
const linesOf = (file: number): string[] =>
  Array.from({ length: 8 }, (_, line) => `file${file} line ${line} ${'é'.repeat(40 * file)}.`)

type Step = (runtime: Runtime) => Promise<unknown>

/** Each step ends with its only change to the disk, so the application can go on after a kill. */
function stepsOf(file: number, copies: boolean): Step[] {
  const writes = linesOf(file)
    .map((line) => new TextEncoder().encode(`${line}\n`))
    .flatMap((bytes) => [bytes.slice(0, -3), bytes.slice(-3)])
    .map(
      (half): Step =>
        ({ disk }) =>
          append(disk, '/app.log', half),
    )
  const shifts = Array.from({ length: file }, (_, index): Step => {
    return ({ disk }) => disk.rename(`/app.log.${file - index}`, `/app.log.${file - index + 1}`)
  })
  const copy = (start: number, end?: number): Step => {
    return async ({ disk }) =>
      append(disk, '/app.log.1', (await contentOf(disk, '/app.log')).slice(start, end))
  }
  const rotation: Step[] = copies
    ? [copy(0, 50), copy(50), ({ disk }) => truncate(disk, '/app.log')]
    : [({ disk }) => disk.rename('/app.log', '/app.log.1')]
  return [...writes, ...shifts, ...rotation]
}

function check(world: World, found: readonly string[], count: number): void {
  const written = Array.from({ length: filesCount }, (_, file) => linesOf(file))
  const lost = written.flat().find((line) => !found.includes(line))
  if (lost !== undefined) world.fail('lost', lost)
  const { length } = written.flat()
  if (found.length !== length || count !== length) world.fail('twice', `${count} of ${length}`)
  for (const lines of written) {
    const own = found.filter((line) => lines.includes(line))
    if (own.join() !== lines.join()) world.fail('order', own.join())
  }
}

export function logCollectionScenario(): (world: World) => void {
  return (world) => {
    const machine = world.machine('host')
    const steps = Array.from({ length: filesCount }, (_, file) =>
      stepsOf(file, ((world.seed >> file) & 1) === 1),
    ).flat()
    const checked = new Set<string>()
    let isHealed = false

    machine.process('app', async (runtime) => {
      for (; steps.length > 0; steps.shift()) {
        await sleep(runtime.timers, 50 * runtime.random.fraction('write'))
        await steps[0]?.(runtime)
      }
      await sleep(runtime.timers, 86_400_000)
    })

    for (const name of ['one', 'two']) {
      machine.process(name, async (runtime) => {
        const node = world.node(runtime, { otherwise: sqlite('/logs.db') })
        const app = logs(node, 'app', { files: ['/*.log'], retainMs: 86_400_000, everyMs: 40 })
        await started(node, runtime)
        while (!isHealed || steps.length > 0) await sleep(runtime.timers, 100)
        await app.flush()
        check(world, await textsOf(app.find('')), await app.count(''))
        await node.stop()
        checked.add(name)
        await sleep(runtime.timers, 86_400_000)
      })
    }

    world.afterHealing('no-progress', async (runtime) => {
      isHealed = true
      while (checked.size < 2) await sleep(runtime.timers, 100)
    })
  }
}

/**
 * Runs the steps that have no recorded result. A step is `{ name, command, environment, isInput }`, where `isInput(path)` says
 * whether a file can change its result. A part is `{ name, steps }` with:
 *
 *   concurrency     how many steps always run; by default 1
 *   concurrencyMax  how many may run while the processors have time to spare
 *   isBackground    such parts run beside the others, at the lowest priority; all others run in turn
 */
import { cpus, getPriority } from 'node:os'
import { setTimeout } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { attemptStep } from './attempt.mjs'
import { outcomeOf, titleOf } from './record.mjs'

/** With these flags, a Vitest step counts its tests. Any other step counts as one test. */
export const reporterFlags = [
  '--reporter=default',
  `--reporter=${fileURLToPath(new URL('reporter.mjs', import.meta.url))}`,
]

/** A step's demand comes in bursts, so a smaller share would overload the machine. */
const idleShareMin = 0.15

/** Watches for three seconds. Time at a low priority counts as idle, unless all steps have that priority. */
async function hasSpareTime() {
  const sum = (kinds) =>
    cpus().reduce((all, { times }) => kinds.reduce((ms, kind) => ms + times[kind], all), 0)
  const read = () => {
    const spare = sum(getPriority() > 0 ? ['idle'] : ['nice', 'idle'])
    return [sum(['user', 'sys', 'irq', 'nice', 'idle']) - spare, spare]
  }
  const [busyBefore, idleBefore] = read()
  await setTimeout(3_000)
  const [busy, idle] = read()
  const idleMs = idle - idleBefore
  return idleMs > idleShareMin * (idleMs + busy - busyBefore)
}

export function dueSteps(record, { steps }, rerunFailed) {
  const due = rerunFailed ? ['not run', 'FAILED'] : ['not run']
  return steps.filter((step) => due.includes(outcomeOf(record.attemptsOf(step).at(-1))))
}

/** Stops early if the inputs of a step have changed, because its result would then belong to neither state. */
export async function resume(record, parts, { rerunFailed, signal, print = console.log } = {}) {
  const dueIn = (part) => dueSteps(record, part, rerunFailed)
  const total = parts.flatMap(({ steps }) => steps).length
  let done = total - parts.flatMap(dueIn).length
  let hasChanged = false

  async function runStep(part, step) {
    const title = titleOf(part, step)
    print(`[${done}/${total}] running ${title}`)
    const attempt = await attemptStep(record.folder, title, step, part.isBackground, signal)
    if (signal?.aborted) return print(`Stopped without a result: ${title}`)
    if (!record.isCurrent([step])) {
      hasChanged = true
      return print(`Stopped: the inputs of ${title} have changed; see git status.`)
    }
    record.add(step, attempt)
    const times = `${attempt.seconds} s, ${attempt.cpuSeconds} s of CPU time`
    print(`[${++done}/${total}] ${outcomeOf(attempt).padEnd(7)} ${title} (${times})`)
  }

  async function runPart(part) {
    const { concurrency = 1, concurrencyMax = concurrency } = part
    const queue = dueIn(part)
    const hasSteps = () => queue.length > 0 && !hasChanged && !signal?.aborted
    async function drain() {
      while (hasSteps()) await runStep(part, queue.shift())
    }
    async function fillIdleTime() {
      const extras = new Set()
      while (concurrencyMax > concurrency && hasSteps()) {
        const hasRoom = await hasSpareTime()
        if (!hasRoom || !hasSteps() || concurrency + extras.size >= concurrencyMax) continue
        const extra = runStep(part, queue.shift()).then(() => extras.delete(extra))
        extras.add(extra)
      }
      await Promise.all(extras)
    }
    await Promise.all([...Array.from({ length: concurrency }, drain), fillIdleTime()])
  }

  async function runInTurn(chosen) {
    for (const part of chosen) await runPart(part)
  }

  const lanes = Map.groupBy(parts, ({ isBackground }) => isBackground === true)
  await Promise.all(lanes.values().map(runInTurn))
}

/**
 * Runs the steps that have no recorded result. A step is as in `../../steps.mjs`, and a part is `{ name, steps }` with:
 *
 *   concurrency     how many steps always run; by default 1
 *   concurrencyMax  how many may run while the processors are mostly idle
 *   isBackground    such parts run beside the others, at the lowest priority
 */
import { appendFileSync, existsSync, readFileSync, rmSync } from 'node:fs'
import { cpus } from 'node:os'
import { join } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { failuresIn, run } from '../../steps.mjs'

/** With these flags, a Vitest step counts its tests. Any other step counts as one test. */
export const reporterFlags = [
  '--reporter=default',
  `--reporter=${fileURLToPath(new URL('reporter.mjs', import.meta.url))}`,
]

export const titleOf = (part, [name]) => `${part.name}: ${name}`

export function outcomeOf(attempt) {
  if (attempt === undefined) return 'not run'
  if (attempt.failed > 0) return 'FAILED'
  return attempt.passed > 0 ? 'ok' : 'skipped'
}

/** Watches for five seconds. Time at a low priority counts as idle. */
async function isMostlyIdle() {
  const sum = (kinds) =>
    cpus().reduce((all, { times }) => kinds.reduce((ms, kind) => ms + times[kind], all), 0)
  const read = () => [sum(['user', 'sys', 'irq']), sum(['nice', 'idle'])]
  const [busyBefore, idleBefore] = read()
  await setTimeout(5_000)
  const [busy, idle] = read()
  return busy - busyBefore < idle - idleBefore
}

async function attemptStep(record, title, [, command, environment], isBackground) {
  const log = `${title.replace(/[^\w.]+/g, '-')}.${record.attemptsOf(title).length + 1}.log`
  const reportPath = join(record.folder, `${log}.json`)
  rmSync(reportPath, { force: true })
  const startedAtMs = Date.now()
  const { code, output } = await run(
    isBackground ? ['nice', '-n', '19', ...command] : command,
    { ...environment, HOLDFAST_STEP_REPORT: reportPath },
    (text) => appendFileSync(join(record.folder, log), text),
  )
  const report = existsSync(reportPath)
    ? JSON.parse(readFileSync(reportPath, 'utf8'))
    : { passed: code === 0 ? 1 : 0, failed: 0, skipped: 0, skips: [] }
  const failed = Math.max(report.failed, code === 0 ? 0 : 1)
  const failures = failed > 0 ? failuresIn(output) : []
  return {
    ...report,
    failed,
    failures,
    log,
    seconds: Math.round((Date.now() - startedAtMs) / 1_000),
  }
}

/** Stops early if the working tree changes, because a result would then belong to neither state. */
export async function resume(record, parts, { rerunFailed = false, print = console.log } = {}) {
  const due = rerunFailed ? ['not run', 'FAILED'] : ['not run']
  const dueIn = (part) =>
    part.steps.filter((step) =>
      due.includes(outcomeOf(record.attemptsOf(titleOf(part, step)).at(-1))),
    )
  const total = parts.flatMap(({ steps }) => steps).length
  let done = total - parts.flatMap(dueIn).length
  let hasChanged = false

  async function runStep(part, step) {
    const title = titleOf(part, step)
    print(`[${done}/${total}] running ${title}`)
    const attempt = await attemptStep(record, title, step, part.isBackground)
    hasChanged ||= !record.isCurrent()
    if (hasChanged)
      return print(`Stopped: the working tree changed during ${title}; see git status.`)
    record.add(title, attempt)
    print(`[${++done}/${total}] ${outcomeOf(attempt).padEnd(7)} ${title} (${attempt.seconds} s)`)
  }

  async function runPart(part) {
    const { concurrency = 1, concurrencyMax = concurrency } = part
    const queue = dueIn(part)
    const hasSteps = () => queue.length > 0 && !hasChanged
    async function drain() {
      while (hasSteps()) await runStep(part, queue.shift())
    }
    async function fillIdleTime() {
      const extras = new Set()
      while (concurrencyMax > concurrency && hasSteps()) {
        const isIdle = await isMostlyIdle()
        if (!isIdle || !hasSteps() || concurrency + extras.size >= concurrencyMax) continue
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

  // The seed must survive an interruption of the first step.
  record.save()
  await Promise.all([
    runInTurn(parts.filter(({ isBackground }) => isBackground)),
    runInTurn(parts.filter(({ isBackground }) => !isBackground)),
  ])
}

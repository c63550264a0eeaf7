/**
 * Prints the source files, with their functions, that run in the main thread for one plain job on a warm node.
 * Usage: node path.live-child.mjs ENGINE URL
 *
 * It imports `dist`, which has one module for each source file, and reads V8's precise coverage after each job. Polls and other
 * periodic work can coincide with any job, so a function counts only if it runs for every job.
 */
import { Session } from 'node:inspector/promises'
import { setTimeout } from 'node:timers/promises'

const [engine, url] = process.argv.slice(2)
const dist = new URL('../../../../dist/', import.meta.url).href
const jobCount = 12

const session = new Session()
session.connect()
await session.post('Profiler.enable')
await session.post('Profiler.startPreciseCoverage', { callCount: true })

const { holdfast } = await import(`${dist}index.js`)
const { job } = await import(`${dist}api/jobs.js`)
const drivers = await import(`${dist}api/drivers/${engine}.js`)

let onCompleted
// This counter grows when a completion is stored. A listener on the job would add its own code to the path.
const observer = { count: (name) => (name === 'jobsEnded' ? onCompleted?.() : undefined) }
const node = holdfast({ namespace: 'path', otherwise: drivers[engine](url), observe: [observer] })
const double = job(node, 'double')
double.consume(({ value }) => 2 * value)
await node.start()

/** Returns the functions that have run since the last call, each as `FILE NAME OFFSET`. */
async function takeCoverage() {
  const { result } = await session.post('Profiler.takePreciseCoverage')
  return result
    .filter((script) => script.url.startsWith(dist))
    .flatMap((script) => {
      const file = script.url.slice(dist.length).replace(/\.js$/, '.ts')
      return script.functions
        .filter(({ ranges }) => ranges[0].count > 0)
        .map(({ functionName, ranges }) => `${file} ${functionName} ${ranges[0].startOffset}`)
    })
}

async function measure(runJob) {
  let common
  for (let count = 0; count < jobCount; count += 1) {
    await runJob()
    // Notifications can arrive after the completion, and belong to this job.
    await setTimeout(60)
    const functions = await takeCoverage()
    common = functions.filter((name) => common?.includes(name) ?? true)
  }
  const byFile = {}
  for (const [file, name] of common.sort().map((line) => line.split(' ')))
    byFile[file] = [...(byFile[file] ?? []), name]
  return byFile
}

const plain = await measure(async () => {
  const completed = new Promise((resolve) => {
    onCompleted = resolve
  })
  await double.begin({ value: 21 })
  await completed
})
const withWait = await measure(async () => double.wait((await double.begin({ value: 21 })).id))
await node.stop()
process.stdout.write(JSON.stringify({ plain, withWait }))

/** Nodes of any build on one SQLite file, in this process. */

import { createRequire } from 'node:module'
import { setTimeout as sleep } from 'node:timers/promises'
import { entryPoint } from '../entry-point.mjs'
import { cases, done, world } from './cases.mjs'

/** A node that is not started yet, with the definitions of its own build. */
export function nodeOf(build, file) {
  const load = (path) => createRequire(import.meta.url)(entryPoint(build, path))
  const events = []
  const node = load('.').holdfast({
    namespace: 'runs',
    otherwise: load('drivers/sqlite').sqlite(file),
    observe: [{ event: (name, fields) => void events.push({ name, ...fields }) }],
  })
  const { job, workflow } = load('jobs')
  return {
    events,
    start: () => node.start(),
    stop: () => node.stop(),
    job: (name) => job(node, name),
    workflow: (name, options, run) => workflow(node, name, options, run),
  }
}

/** Starts a worker on which each case has the code that `codeOf` chooses. */
export async function deployCases(build, file, codeOf) {
  const node = nodeOf(build, file)
  world.child = node.job('child')
  world.child.consume(({ of }) => done(of).push('child') && 'child')
  world.done.clear()
  const runs = Object.fromEntries(
    cases.map((one) => [one.id, node.workflow(one.id.replace(/\W+/g, '-'), {}, codeOf(one))]),
  )
  await node.start()
  return { runs, stop: node.stop }
}

async function untilWaiting(runs, id) {
  const isWaiting = ({ steps }) => steps.some(({ status }) => status === 'waiting')
  while (!isWaiting(await runs.find(id))) await sleep(50)
}

/** Lets a build begin a run for each case, and execute it up to its wait. */
export async function writeRuns(build, file) {
  const first = await deployCases(build, file, ({ before }) => before)
  for (const { id } of cases) await first.runs[id].begin(null, { id })
  for (const { id } of cases) await untilWaiting(first.runs[id], id)
  await first.stop()

  const second = await deployCases(build, file, ({ before, later }) => later ?? before)
  for (const { id } of cases.filter(({ later }) => later)) {
    await second.runs[id].signal(id, 'wake')
    while (done(id).length === 0) await sleep(50)
  }
  await second.stop()
}

/**
 * Compares this build with a release on the same servers. It tells a regression from a change of the peers, of Node or of the machine.
 * Each round is a new process, and a figure is the median of alternating rounds.
 *
 *   npm run build && node bench/releases/run.mjs [--release 0.3] [--rounds 5] [--only REGEXP]
 */
import { execFile } from 'node:child_process'
import process from 'node:process'
import { fileURLToPath } from 'node:url'
import { parseArgs, promisify } from 'node:util'
import { postgresServer, redisServer } from 'holdfast/testing/engines'
import { builtRelease, project, releases } from '../../tests/golden/stores.mjs'
import { median } from '../queue/workloads.mjs'

const text = (value) => ({ type: 'string', default: value })
const { release, rounds, only } = parseArgs({
  options: { release: text('0.3'), rounds: text('5'), only: text('') },
}).values
const builds = [project, builtRelease(releases[release])]
const program = fileURLToPath(new URL('workload.mjs', import.meta.url))
const comparisons = [
  ['jobs with results, 16 senders, Redis', 'job', redisServer],
  ['jobs with results, 16 senders, Postgres', 'job', postgresServer],
  ['five-step workflows, 64 at once, Postgres', 'workflow', postgresServer],
  ['messages sent and handled, 16 senders, Redis', 'queue', redisServer],
  ['lock cycles, 64 in flight, Redis', 'lock', redisServer],
  ['sagas of two empty steps, 64 at once, Postgres', 'saga', postgresServer],
  ['RPC, 64 calls in flight', 'rpc', redisServer],
]

for (const [title, name, start] of comparisons) {
  if (!new RegExp(only).test(title)) continue
  // A server for each build, so that the release does not meet later migrations.
  const servers = [await start(), await start()]
  const rates = builds.map(() => [])
  for (let round = 0; round < Number(rounds); round += 1) {
    for (const [index, build] of builds.entries()) {
      const args = [program, build, name, servers[index].url]
      rates[index].push(Number((await promisify(execFile)(process.execPath, args)).stdout))
    }
  }
  const [now, then] = rates.map((all) => Math.round(median(all)))
  console.log(`${title}: ${now}/s, ${release}: ${then}/s, ratio ${(now / then).toFixed(2)}`)
  await Promise.all(servers.map((server) => server.stop()))
}

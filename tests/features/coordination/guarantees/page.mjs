// The checker of the guarantee matrix, and its page. Both read only the recorded histories, never what a driver declares.
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { checkLease } from 'holdfast/verification'
import { engines } from './engines.mjs'
import { engineFaults, holderFaults, patienceMs, ttlMs } from './scenario.mjs'
import { waitersMs } from './waiters.mjs'

const faults = [...holderFaults, ...engineFaults]
const features = ['lock', 'write lock', 'semaphore', 'election']

/** Positions in the history stand for times. */
function verdictOf(history, feature, fault) {
  const events = history.filter((one) => (one.feature ?? feature) === feature)
  const at = (process, event) =>
    events.findIndex((one) => one.process === process && one.event === event)
  if (at('A', 'unsupported') >= 0) return 'refused'
  const second = at('B', 'granted')
  let holders = 'passed on'
  if (at('A', 'claimed') > second) holders = '**two holders**'
  else if (second > at(undefined, 'waited')) {
    const isKept = events[at('A', 'released')]?.held === true
    if (holderFaults.includes(fault)) holders = '**blocked**'
    else if (isKept) holders = 'kept'
  }
  if (events[second].token === undefined) return `${holders}, no token`

  const withToken = (event) =>
    events.flatMap((one, index) => {
      const times = { calledAt: at(one.process, 'asked'), returnedAt: index, at: index }
      return one.event === event ? [{ name: feature, token: BigInt(one.token), ...times }] : []
    })
  const { verdict } = checkLease(withToken('granted'), withToken('write accepted'), true)
  const lastWriter = events.findLast(({ event }) => event === 'write accepted')?.process
  return `${holders}, ${verdict === 'ok' && lastWriter === 'B' ? 'fenced' : '**not fenced**'}`
}

const table = (head, rows) =>
  [head, head.map(() => '---'), ...rows].map((cells) => `| ${cells.join(' | ')} |`).join('\n')

/** Engines with equal results share a row. */
function mergeEqualRows(rows) {
  const merged = new Map()
  for (const [name, ...cells] of rows) {
    const key = cells.join('|')
    merged.set(key, [merged.has(key) ? `${merged.get(key)[0]}, ${name}` : name, ...cells])
  }
  return [...merged.values()]
}

export const resultsPath = 'tests/features/coordination/guarantees/results'
export const pagePath = 'docs/engines/guarantees.md'

/** @param folder has the histories below `resultsPath`. */
export function pageOf(folder) {
  const has = (path) => existsSync(join(folder, path))
  const read = (path) =>
    readFileSync(join(folder, path), 'utf8')
      .trim()
      .split('\n')
      .map((line) => JSON.parse(line))
  const names = Object.keys(engines).filter((name) => has(`${resultsPath}/${name}`))
  function cell(name, feature, fault) {
    const path = `${resultsPath}/${name}/${fault}.jsonl`
    return has(path) ? verdictOf(read(path), feature, fault) : '–'
  }
  const cellsOf = (name, feature) => faults.map((fault) => cell(name, feature, fault))
  const matrices = features.map((feature) => {
    const differs = (name) => cellsOf(name, feature).join() !== cellsOf(name, 'lock').join()
    const listed = feature === 'lock' ? names : names.filter(differs)
    const rows = mergeEqualRows(listed.map((name) => [name, ...cellsOf(name, feature)]))
    const others = listed.length < names.length ? '\n\nThe other engines behave as for a lock.' : ''
    return `## ${feature[0].toUpperCase()}${feature.slice(1)}\n\n${table(['engine', ...faults], rows)}${others}`
  })
  const costs = names.flatMap((name) => {
    const path = `${resultsPath}/${name}/waiters.jsonl`
    return (has(path) ? read(path) : []).map(({ line, questions, ttlMinMs }) => [
      name,
      line === 'none' || /pgbouncer|mysql|mariadb/.test(name) ? 'polling' : 'notification',
      questions.one,
      questions.many,
      ttlMinMs,
    ])
  })
  return `# Lock guarantees under faults

This page shows what locks, semaphores and leader election did on each engine under crashes, pauses, network partitions and failovers.
\`node tests/features/coordination/guarantees/matrix.mjs --into .\` generates it from real servers and processes. For messages on a Redis Cluster, see
[resharding and failover](redis-cluster.md#resharding-and-failover).

In each test, process A holds a lease, a fault is injected, and process B asks for the same lease. B then writes through
[a fence](../guides/coordination/fence.md), and A attempts a late write. The histories are in \`${resultsPath}\`, where \`claimed\` is the last time that
\`isHeld()\` returned true. A cell is one run: it shows what can happen, and does not prove that nothing worse can.

| fault | what happens |
| --- | --- |
| kill, pause, partition | A gets SIGKILL or SIGSTOP, or all its traffic is dropped. \`ttlMs\` is ${ttlMs.holder}. |
| restart | All servers get SIGKILL and restart with their files. This does not simulate a power cut, or what Redis [can lose in a crash](redis.md#server-settings). \`ttlMs\` is ${ttlMs.engine}. |
| failover | See [the deployments](#deployments). \`ttlMs\` is ${ttlMs.engine}. |

| verdict | meaning |
| --- | --- |
| passed on | A lost the lease and B got it. From then on, \`isHeld()\` was false in A. |
| kept | A held the lease through the fault, and B got it only after A's release. |
| **two holders** | B got the lease while \`isHeld()\` was still true in A. Only a fence protects your data here. |
| **blocked** | B did not get the lease within ${patienceMs.holder} ms, but only after A resumed. |
| fenced | B's fencing token was larger, and A's late write, if A survived, was rejected. |
| **not fenced** | B's token was not larger, or A's late write was accepted. |
| no token | The engine has no fencing tokens, so nothing can reject a late write. |
| refused | The engine does not support the feature. |
| – | The fault does not apply to this deployment. |

${matrices.join('\n\n')}

## Waiting

The table counts the calls that one process made to its driver in ${waitersMs} ms while another held the key. Polls have jitter.

${table(['engine', 'waits by', '1 waiter', '10,000 waiters', 'shortest `ttlMs`'], mergeEqualRows(costs))}

## Deployments

${table(
  ['engine', 'deployment'],
  names.map((name) => [name, engines[name].about]),
)}
`
}

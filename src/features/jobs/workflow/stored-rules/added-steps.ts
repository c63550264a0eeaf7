/**
 * Release 0.3 let a run go on past a step that a deploy adds. Runs that it began keep that rule, if the function ignores the step's
 * result, because then the result cannot lead it around the stored steps.
 *
 * That is tested in two ways. The source of the function must not visibly use the result. And two probes, which are replays that do
 * no work, must reach every stored step: one gives `undefined` for each added step, and one an object that must not be touched.
 */
import type { Call } from '../replay/call.ts'
import type { Replay } from '../replay/replay.ts'

/** Of one deploy. It also ends a loop that waits for a certain result. */
const addedMax = 1_000

/** The added steps that have passed the test, by the replay that asked. */
const accepted = new WeakMap<Replay, ReadonlySet<string>>()

/** @param replay has caught up, and has not reached every stored step. */
export async function hasOnlyAddedSteps(
  replay: Replay,
  workflowFunction: object,
  startProbe: () => Promise<Replay>,
): Promise<boolean> {
  const open = replay.end === undefined ? openWork(replay) : []
  if (open.length === 0) return false
  if (open.every(({ key }) => accepted.get(replay)?.has(key))) return true
  const source = Function.prototype.toString.call(workflowFunction)
  let isTouched = false
  const touch = (): undefined => {
    isTouched = true
  }
  // Resolving a promise reads `then`. Every other trap is a use.
  const traps = new Proxy({}, { get: (_, trap) => (trap === 'get' ? read : touch) })
  const read = (_: unknown, key: unknown): undefined => (key === 'then' ? undefined : touch())
  const keys = new Set<string>()
  for (const result of [undefined, new Proxy({}, traps)]) {
    if (!(await reachesStoredSteps(await startProbe(), source, result, keys))) return false
  }
  if (!isTouched) accepted.set(replay, keys)
  return !isTouched
}

/** Steps and children without an end, those without any record first. */
function openWork({ pending, history: { records } }: Replay): Call[] {
  const open = [...pending].filter(
    ({ kind, key }) => (kind === 'step' || kind === 'child') && !records.get(key)?.end,
  )
  return open.sort((one, other) => Number(records.has(one.key)) - Number(records.has(other.key)))
}

async function reachesStoredSteps(
  probe: Replay,
  source: string,
  result: unknown,
  keys: Set<string>,
): Promise<boolean> {
  for (let count = 0; count < addedMax; count++) {
    await probe.catchUp()
    if (probe.halted !== undefined) return false
    if (probe.matcher.missing().length === 0) return true
    const open = probe.end === undefined ? openWork(probe) : []
    const [call] = open
    if (call === undefined || mayUseResult(source, call.name)) return false
    keys.add(call.key)
    call.state = 'settled'
    probe.pending.delete(call)
    await probe.turns.run(1, () => call.resolve(result))
  }
  return false
}

/**
 * No probe can notice a comparison such as `=== 'paid'`, so the source must rule one out. It does if the step is awaited there as a
 * statement of its own. Otherwise every result that the source uses must be that of a call with another name.
 */
function mayUseResult(source: string, name: string): boolean {
  const awaits = source.matchAll(/(\S)\s*await\b\s*(?:[\w$.]+\(\s*(['"`])(.*?)(\2|\$\{))?/g)
  let hasUnknownUse = /\.then\(\s*(?!\(\s*\))/.test(source)
  let isStatement = false
  for (const [, before = '', , text, end] of awaits) {
    const isUsed = '=(?:['.includes(before)
    const isOwn = text !== undefined && (end === '${' ? name.startsWith(text) : name === text)
    if (isOwn && isUsed) return true
    isStatement ||= isOwn
    hasUnknownUse ||= isUsed && text === undefined
  }
  return hasUnknownUse && !isStatement
}

/**
 * Replays an exported run against this process's code. The replay starts no step and writes nothing.
 */
import { errorText } from '../../../core/errors/describe-error.ts'
import { InvalidArgumentError, SchemaMismatchError } from '../../../core/errors/errors.ts'
import { shownValue } from '../../../core/options/arguments.ts'
import { hasEnded } from '../../../core/ports/jobs/stored-job.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { decodeValue } from '../core/values.ts'
import { inputOf, resolveNextInput } from './continuation/next-input.ts'
import {
  describePass,
  mustPark,
  type ReplayedRun,
  startReplay,
  type WorkflowVersions,
} from './definition.ts'
import type { Difference } from './replay/difference.ts'
import { History } from './replay/history.ts'
import type { ExportedRun } from './types.ts'

/** A stored run whose history the code cannot replay, so that a worker would park it. */
export interface Misfit {
  readonly workflow: string
  readonly id: string
  /** The stored call, such as `step "charge"`. */
  readonly expected: string
  /** What the function did instead. */
  readonly got: string
  /** The reason with which the run would be parked. */
  readonly reason: string
}

const plainEntries = {
  decodeEntry: (_: string, { value }: { value: string }) => decodeValue(value),
}

/** @throws {InvalidArgumentError} it is not an exported run. */
export async function checkExportedRun(
  node: HoldfastNode,
  exported: ExportedRun,
): Promise<Misfit | undefined> {
  const history = importHistory(exported)
  const { workflow, id, isStrict, rules, isInDoubt, parent, input } = exported
  const version = history.version ?? exported.version
  const toMisfit = ({ expected, got, reason }: Omit<Difference, 'keys'>): Misfit => ({
    workflow,
    id,
    expected,
    got,
    reason,
  })
  const versions = node.findPart('workflow', workflow) as WorkflowVersions | undefined
  const definition = versions?.definitions.get(version)
  if (versions === undefined || definition === undefined) {
    const expected = `version ${version} of workflow "${workflow}"`
    const reason = `the code does not define ${expected}; keep it until its runs have ended`
    return toMisfit({ expected, got: 'no such definition', reason })
  }
  const run: ReplayedRun = {
    node,
    client: versions.client,
    definition,
    about: { workflow, id },
    meta: { ...(isStrict && { isStrict }), ...(rules && { rules }), ...(parent && { parent }) },
    wasInterrupted: isInDoubt,
    readInput: () => decodeValue(JSON.stringify(input)),
  }
  try {
    const difference = await findDifference(run, history, hasEnded(exported.status))
    return difference && toMisfit(difference)
  } catch (error) {
    if (!(error instanceof SchemaMismatchError)) throw error
    const got = errorText(error)
    return toMisfit({ expected: 'an input that matches the schema', got, reason: got })
  }
}

async function findDifference(
  run: ReplayedRun,
  history: History,
  hasRunEnded: boolean,
): Promise<Difference | undefined> {
  const replay = await startReplay(run, history)
  for (;;) {
    await replay.catchUp()
    const difference = replay.findDifference()
    if (difference !== undefined && (await mustPark(run, replay, difference))) return difference
    if (!hasRunEnded && !history.stop && !replay.end) await checkNextPass(run, history)
    if (replay.stop === undefined || !history.hasCleanup) return undefined
    await replay.startCleanup()
  }
}

/** A replay cannot look past the history, so a run that may continue as new is taken to pass on the input that it got. */
async function checkNextPass(run: ReplayedRun, history: History): Promise<void> {
  const pass = describePass(run, history)
  const mayContinue = history.continuations > 0 || pass.rules.mayContinue(run.definition.run)
  if (mayContinue && pass.recorded !== null) await resolveNextInput(pass, inputOf(pass))
}

function importHistory(run: ExportedRun): History {
  const expected = 'expected one of the runs that export() of a workflow gives'
  const { format, workflow, id, entries, input } = Object(run) as Partial<ExportedRun>
  const isNamed = typeof workflow === 'string' && typeof id === 'string'
  if (format !== 1 || !isNamed || !Array.isArray(entries) || input === undefined)
    throw new InvalidArgumentError(`a history is ${shownValue(run)}; ${expected}`)
  const history = new History(id, plainEntries)
  try {
    for (const { key, value } of entries) history.append({ key, value: JSON.stringify(value) })
  } catch (cause) {
    const message = `entry ${history.length} of the history "${id}" cannot be read; ${expected}`
    throw new InvalidArgumentError(message, { cause })
  }
  return history
}

/**
 * One version of a workflow, and the start of its replay. Workers use this, and so do the compatibility checks that run no
 * step.
 */

import type { HoldfastNode, Part } from '../../../core/ports/node.ts'
import { parseWith, type Schema } from '../../../core/values/schema.ts'
import { type CheckedInput, checkedOutput } from '../../transactions/steps/checked-input.ts'
import type { JobClient } from '../core/internal-types.ts'
import type { JobMeta } from '../core/values.ts'
import { readCurrentInput } from './continuation/current-input.ts'
import {
  type CurrentPass,
  type RecordedInput,
  resolveNextInput,
} from './continuation/next-input.ts'
import type { Flow } from './flow-types.ts'
import type { Difference } from './replay/difference.ts'
import { type EffectSink, Effects } from './replay/effects.ts'
import { inputKey } from './replay/entries.ts'
import { createFlow, type FlowOptions } from './replay/flow.ts'
import type { History } from './replay/history.ts'
import { Replay, type ReplayOptions } from './replay/replay.ts'
import { rulesOf } from './rules.ts'
import { hasOnlyAddedSteps } from './stored-rules/added-steps.ts'

export interface Definition extends Pick<FlowOptions, 'requireDeclared'> {
  readonly version: number
  readonly schema: Schema<unknown> | undefined
  readonly timeoutMs: number | undefined
  run(input: unknown, flow: Flow): unknown
}

/** The node's part `workflow`. All versions of a name share one client and one worker. */
export interface WorkflowVersions extends Part {
  readonly client: JobClient
  readonly definitions: Map<number, Definition>
}

/** A run as a replay needs it. */
export interface ReplayedRun extends Pick<FlowOptions, 'onCall'> {
  readonly node: HoldfastNode
  readonly client: JobClient
  readonly definition: Definition
  readonly about: { readonly workflow: string; readonly id: string }
  readonly meta: Pick<JobMeta, 'isStrict' | 'parent' | 'rules'>
  /** Its last worker did not release it, so the function may have run to the end of the history. */
  readonly wasInterrupted: boolean
  /** A new copy of what `begin` stored. */
  readInput(): unknown
}

export type ReplayHost = EffectSink & Required<Pick<ReplayOptions, 'onStray'>>

export const lastExecutedTurn = ({ wasInterrupted }: ReplayedRun, history: History): number =>
  wasInterrupted ? history.length - 1 : history.lastExecutedTurn

export function describePass(run: ReplayedRun, history: History): CurrentPass {
  const { node, client, definition, about } = run
  const versions = node.findPart('workflow', about.workflow) as WorkflowVersions | undefined
  return {
    rules: rulesOf(run.meta),
    subject: `input of ${client.subject}`,
    definition,
    latest: versions?.definitions.get(Math.max(...versions.definitions.keys())) ?? definition,
    isFirst: history.continuations === 0 && history.inputAt === undefined,
    get stored() {
      return readCurrentInput(run, history)
    },
    recorded: history.values.get(inputKey)?.value as RecordedInput | null | undefined,
    readJobInput: run.readInput,
  }
}

/** Runs the function until its first await. @throws {SchemaMismatchError} the input does not match the schema. */
export async function startReplay(
  run: ReplayedRun,
  history: History,
  host?: ReplayHost,
): Promise<Replay> {
  const { node, client, definition, about, meta } = run
  const { runtime } = node
  const stored = readCurrentInput(run, history)
  const checked = history.values.get(inputKey)?.value as CheckedInput | null | undefined
  // `null`: the schema's output cannot be stored. `undefined`: no worker has checked the input.
  const input =
    definition.schema !== undefined && !checked
      ? await parseWith(definition.schema, stored, `input of ${client.subject}`)
      : checkedOutput(checked ?? {}, stored)
  const replay = new Replay(history, {
    runtime,
    about,
    isStrict: history.isStrict ?? meta.isStrict === true,
    rules: rulesOf(meta),
    lastExecutedTurn: lastExecutedTurn(run, history),
    resolveInput: (next, options) => resolveNextInput(describePass(run, history), next, options),
    ...(host && { onStray: host.onStray }),
  })
  const flow = createFlow(replay, {
    node,
    parentId: meta.parent?.id ?? history.fork?.parentId,
    effects: new Effects(replay, client.values, runtime.clock, host),
    requireDeclared: definition.requireDeclared,
    onCall: run.onCall,
  })
  await replay.start(() => definition.run(input, flow))
  return replay
}

/** Whether the run must be parked for this difference. A stopping run continues if it can still undo all that it has done. */
export async function mustPark(
  run: ReplayedRun,
  replay: Replay,
  difference: Difference,
): Promise<boolean> {
  const { history } = replay
  if (replay.stop !== undefined)
    return (
      replay.isUndoUnsafe() ||
      (run.wasInterrupted && !history.hasCompensations && !history.hasCleanup)
    )
  if (replay.isStrict || replay.matcher.isCleanup || difference === replay.halted) return true
  return !(await hasOnlyAddedSteps(replay, run.definition.run, () => startReplay(run, history)))
}

/**
 * Replays that only inspect a run. They run no step and write nothing.
 */
import { SchemaMismatchError } from '../../../core/errors/errors.ts'
import type { StoredJob } from '../../../core/ports/jobs/stored-job.ts'
import type { JobClient } from '../core/internal-types.ts'
import { parseMeta, versionOf } from '../core/values.ts'
import { type ReplayedRun, startReplay, type WorkflowVersions } from './definition.ts'
import { History } from './replay/history.ts'
import type { Replay } from './replay/replay.ts'

export function copyHistory(
  client: JobClient,
  id: string,
  history: History,
  length?: number,
): History {
  const copy = new History(id, client.values)
  for (const stored of history.stored.slice(0, length)) copy.append(stored)
  return copy
}

/** @returns `undefined` if this process has no code that takes the input. */
export async function replayStored(
  { client, job }: { readonly client: JobClient; readonly job: StoredJob },
  history: History,
): Promise<{ readonly run: ReplayedRun; readonly original: Replay } | undefined> {
  const { node, name: workflow } = client.options
  const meta = parseMeta(job.meta)
  const versions = node.findPart('workflow', workflow) as WorkflowVersions | undefined
  const definition = versions?.definitions.get(history.version ?? versionOf(meta))
  if (definition === undefined) return undefined
  const readInput = (): unknown => client.values.decodeInput(job)
  const about = { workflow, id: job.id }
  const run = { node, client, definition, about, meta, wasInterrupted: false, readInput }
  const original = await startReplay(run, history).catch((error: unknown) => {
    if (!(error instanceof SchemaMismatchError)) throw error
  })
  if (!original) return undefined
  await original.catchUp()
  return { run, original }
}

/**
 * Stored runs as plain JSON, which `check-exported-run.ts` can replay against other code.
 */
import type { StoredStatus } from '../../../core/ports/jobs/stored-job.ts'
import type { JobClient } from '../core/internal-types.ts'
import type { ListOptions } from '../core/types.ts'
import { encodeAccepted, parseMeta } from '../core/values.ts'
import { readVersion } from './continuation/run-version.ts'
import type { ExportedRun } from './types.ts'

const toPlainJson = (value: unknown): unknown =>
  JSON.parse(encodeAccepted('a stored value', value, Infinity))

export async function exportRuns(
  client: JobClient,
  options: ListOptions<StoredStatus> | undefined,
): Promise<ExportedRun[]> {
  const { values } = client
  const runs = new Map<string, ExportedRun>()
  for await (const { id } of client.list(options)) {
    const [job, journal] = await Promise.all([client.getStored(id), client.journal(id)])
    if (job === undefined) continue
    const meta = parseMeta(job.meta)
    runs.set(id, {
      format: 1,
      workflow: client.options.name,
      id,
      version: await readVersion(client, job),
      status: job.status,
      isStrict: meta.isStrict === true,
      ...(meta.rules && { rules: meta.rules }),
      isInDoubt: job.attempt > 0 && job.state !== 'ended',
      ...(meta.parent && { parent: meta.parent }),
      input: toPlainJson(values.decodeInput(job)),
      entries: journal.map((stored) => ({
        ...(stored.key !== undefined && { key: stored.key }),
        value: toPlainJson(values.decodeEntry(id, stored)),
      })),
    })
  }
  return [...runs.values()]
}

/**
 * Reruns a finished job or run with its input or an edited one. The new id is derived from the old one, which makes the
 * request idempotent.
 */

import type { StoredJob } from '../../../../core/ports/jobs/stored-job.ts'
import type { HoldfastNode } from '../../../../core/ports/node.ts'
import type { JobClient } from '../../../../features/jobs/core/internal-types.ts'
import { prepareJob } from '../../../../features/jobs/core/producer.ts'
import { encodeValue, parseMeta, versionOf } from '../../../../features/jobs/core/values.ts'
import { checkInput, type InferredDefinition } from '../forms/definition.ts'
import type { WorkTarget } from '../types.ts'
import { fromPlainJson, toPlainJson } from '../values.ts'

const suffix = '~again'

export function rerunId({ runtime }: HoldfastNode, id: string): string {
  const fits = id.length + suffix.length <= 200
  return (fits ? id : runtime.cryptography.hmac(new Uint8Array(32), id)) + suffix
}

export async function runAgain(
  client: JobClient,
  job: StoredJob,
  target: WorkTarget,
  getDefinition: () => Promise<InferredDefinition>,
): Promise<boolean> {
  const { id, group, priority, tags, meta } = job
  let input = client.values.decodeInput(job)
  // Plain JSON may have `$` fields of its own.
  const isPlain = (): boolean => encodeValue('input', input) === JSON.stringify(toPlainJson(input))
  if (target.input !== undefined) input = isPlain() ? target.input : fromPlainJson(target.input)
  const { node, kind } = client.options
  const stored = parseMeta(meta)
  const { attemptsMax, backoff, timeoutMs } = stored
  const options = {
    id: rerunId(node, id),
    priority,
    ...(group !== '' && { group }),
    ...(tags && { tags }),
    ...(attemptsMax && { attemptsMax }),
    ...(backoff && { backoff }),
    ...(timeoutMs && kind === 'job' && { timeoutMs }),
  }
  const extras = { version: versionOf(stored), timeoutMs }
  const rerun = prepareJob(client, input, options, extras)
  if (target.input !== undefined)
    await checkInput(await getDefinition(), extras.version, client.values.decodeInput(rerun))
  return (await client.add(rerun)).isNew
}

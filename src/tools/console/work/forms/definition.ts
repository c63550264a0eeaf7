/**
 * Infers the settings that the application would give a new job, because the console may lack its definition. The sources are,
 * in order: this node's definition, the registrations of live workers, and the newest stored job.
 */

import type { JobKind, JobName, JobStore } from '../../../../core/ports/jobs/job-store.ts'
import { neverMs, type StoredJob } from '../../../../core/ports/jobs/stored-job.ts'
import type { HoldfastNode } from '../../../../core/ports/node.ts'
import { currentKeyId, keyIdOf } from '../../../../core/primitives/encryption/keyring.ts'
import { parseWith, type Schema } from '../../../../core/values/schema.ts'
import type {
  AnnouncedDefinition,
  JobClient,
} from '../../../../features/jobs/core/internal-types.ts'
import { createJobClient, statusesByKind } from '../../../../features/jobs/core/job-client.ts'
import { isInvalidId } from '../../../../features/jobs/core/options.ts'
import { targets } from '../../../../features/jobs/core/targets.ts'
import { parseMeta, versionOf } from '../../../../features/jobs/core/values.ts'
import { readAnnouncedWorkers } from '../../../../features/jobs/core/worker/presence.ts'
import type { JobOptions } from '../../../../features/jobs/job/types.ts'
import type { WorkflowVersions } from '../../../../features/jobs/workflow/definition.ts'
import { findStore, readEach } from '../stores.ts'
import { checkField, formError } from './fields.ts'

export interface Version {
  readonly version: number
  readonly timeoutMs?: number | undefined
  readonly schema?: Schema<unknown> | undefined
}

export interface InferredDefinition extends Omit<AnnouncedDefinition, 'versions'> {
  readonly kind: JobKind
  readonly name: string
  readonly store: JobStore
  readonly source: 'node' | 'workers' | 'stored' | 'none'
  readonly versions: readonly Version[]
  /** The ids of the keys with which the application appears to encrypt. */
  readonly keyIds: readonly string[]
}

/** The maximum number of other names to search for a key id. */
const otherNamesMax = 5

export async function inferDefinition(
  node: HoldfastNode,
  kind: JobKind,
  name: string,
): Promise<InferredDefinition> {
  const store = await findStore(node, 'jobs')
  const names = (await store?.names()) ?? []
  const jobName = names.find((item) => item.name === name && item.kind === kind)
  if (store === undefined || jobName === undefined)
    throw formError(`the store has no ${kind} named "${name}"`)
  const base = { kind, name, store }
  const local = findLocalDefinition(node, kind, name)
  if (local !== undefined) return { ...local, ...base, source: 'node', keyIds: [] }

  const announced = store.admin ? await readAnnouncedWorkers(store.admin) : []
  const workers = announced.filter((item) => item.name === name).reverse()
  const versions = workers.flatMap(({ definition }) => definition?.versions ?? [])
  if (versions.length > 0) {
    const keyIds = workers.flatMap(({ keyId }) => keyId ?? [])
    return { ...workers[0]?.definition, ...base, source: 'workers', versions, keyIds }
  }

  const newest = await findNewestJob(store, jobName)
  if (newest !== undefined) {
    const meta = parseMeta(newest.meta)
    // The timeout of a job belongs to that job, not to its definition.
    const timeoutMs = kind === 'workflow' ? meta.timeoutMs : undefined
    const { retainMs, retainFailedMs } = meta
    const versions = [{ version: versionOf(meta), timeoutMs }]
    return {
      ...base,
      source: 'stored',
      versions,
      retainMs,
      retainFailedMs,
      keyIds: [keyIdOf(newest.input)],
    }
  }
  const keyIds = announced.flatMap(({ keyId }) => keyId ?? [])
  for (const other of names.filter((item) => item !== jobName).slice(0, otherNamesMax)) {
    const job = keyIds.length > 0 ? undefined : await findNewestJob(store, other)
    if (job !== undefined) keyIds.push(keyIdOf(job.input))
  }
  return { ...base, source: 'none', versions: [], keyIds }
}

function findLocalDefinition(node: HoldfastNode, kind: JobKind, name: string) {
  const part = node.findPart(kind === 'job' ? 'background job' : 'workflow', name)
  const client =
    kind === 'job'
      ? part && targets.get(part)?.client
      : (part as WorkflowVersions | undefined)?.client
  if (client === undefined) return undefined
  const { retainMs, retainFailedMs, version = 1, schema } = client.options as JobOptions<unknown>
  const versions: Version[] =
    kind === 'job' ? [{ version, schema }] : [...(part as WorkflowVersions).definitions.values()]
  return { retainMs, retainFailedMs, versions }
}

async function findNewestJob(
  store: JobStore,
  { name, kind }: JobName,
): Promise<StoredJob | undefined> {
  const page = { fromMs: 0, toMs: neverMs, isNewestFirst: true, limit: 1 }
  const pages = await readEach(statusesByKind[kind], (status) =>
    store.list(name, { ...page, status }),
  )
  const candidates = pages.flatMap(({ jobs }) => jobs)
  return candidates.sort((item, other) => other.createdAtMs - item.createdAtMs)[0]
}

/**
 * Refuses unless this node encrypts as the application does.
 * @param hasRead this node has read the value that it replaces or copies, which is enough if there is no other evidence.
 */
export function requireSameEncryption(
  { encryption }: HoldfastNode,
  { source, keyIds, name }: InferredDefinition,
  hasRead = false,
): void {
  if (source === 'node') return
  if (keyIds.length === 0 && !hasRead) {
    throw formError(
      `the console cannot tell whether the application encrypts its values, because it finds no worker and no stored job. Start a worker of "${name}" first.`,
    )
  }
  const localKeyId = currentKeyId(encryption)
  const other = keyIds.find((keyId) => keyId !== localKeyId)
  if (other === undefined) return
  const difference =
    other === keyIdOf('')
      ? 'the console encrypts values and the application does not'
      : encryption.isOn
        ? 'the console encrypts values with another secret than the application'
        : 'the application encrypts its values and the console has no secret'
  throw formError(`${difference}. Give the console the same secrets, in the same order.`)
}

const listVersions = ({ versions }: InferredDefinition): number[] =>
  [...new Set(versions.map(({ version }) => version))].sort((item, other) => item - other)

/** Suggests a version only if there is exactly one. */
export function suggestVersion(definition: InferredDefinition): number | undefined {
  const numbers = listVersions(definition)
  return numbers.length === 1 ? numbers[0] : undefined
}

export function versionHint(definition: InferredDefinition): string {
  const list = listVersions(definition).join(', ')
  return {
    node: `This process defines version ${list}.`,
    workers: `The live workers have version ${list}.`,
    stored: `No live worker tells its version. The newest stored ${definition.kind === 'job' ? 'job' : 'run'} has version ${list}; check that the code still does.`,
    none: 'No live worker or stored job tells it. It is 1 unless the definition has the option “version”.',
  }[definition.source]
}

/** The operator states the version, so none is ever assumed. */
export function requireVersion(
  definition: InferredDefinition,
  version: number | undefined,
): Version {
  if (version === undefined)
    throw formError(`the version is missing. ${versionHint(definition)}`, 'version')
  const match = definition.versions.find((item) => item.version === version)
  if (match === undefined && (definition.source === 'node' || definition.source === 'workers'))
    throw formError(`version ${version} is unknown. ${versionHint(definition)}`, 'version')
  return match ?? { version }
}

/** @param version `undefined`: it is not chosen yet. */
export function inputHint(
  { source, versions, name }: InferredDefinition,
  version?: number,
): string {
  const defined = versions.filter((item) => (version ?? item.version) === item.version)
  if (source !== 'node' || defined.length === 0)
    return `Not checked: the console does not have the definition of ${name}${source === 'node' ? ` in version ${version}` : ''}.`
  if (defined.every(({ schema }) => schema !== undefined)) return `The schema of ${name} checks it.`
  return defined.some(({ schema }) => schema !== undefined)
    ? 'It is checked only if the version has a schema.'
    : `Not checked: ${name} has no schema.`
}

/** @param copy a copy of the input, because a schema may modify it. */
export async function checkInput(
  { versions }: InferredDefinition,
  version: number | undefined,
  copy: unknown,
): Promise<void> {
  const schema = versions.find((item) => item.version === version)?.schema
  await checkField('input', () => parseWith(schema, copy, 'the input'))
}

export async function requireJob(
  { store, kind, name }: InferredDefinition,
  id: string,
): Promise<StoredJob> {
  const [job] = isInvalidId(id) ? [] : await store.get(name, [id])
  if (job !== undefined) return job
  throw formError(`${kind} "${name}" has no id "${id}": it was discarded, or is no longer retained`)
}

/** Gives `use` a client without a worker. */
export async function withJobClient<Result>(
  node: HoldfastNode,
  { kind, name, retainMs, retainFailedMs }: InferredDefinition,
  use: (client: JobClient) => Promise<Result>,
): Promise<Result> {
  const client = createJobClient({
    node,
    name,
    kind,
    isPublished: false,
    ...(retainMs !== undefined && { retainMs }),
    ...(retainFailedMs !== undefined && { retainFailedMs }),
  })
  try {
    return await use(client)
  } finally {
    await client.close(new Error('the action has ended'))
  }
}

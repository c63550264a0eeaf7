/**
 * An archive belongs to one database, and rejects any database with a different id. A physical copy has the same id, as does
 * the database itself after a failover or a restore. A copy is detected because the original still ships its log, or its file
 * still exists, or because the copy has another address and lacks a part of the archived log.
 */
import {
  ConfigurationError,
  CorruptDataError,
  isHoldfastError,
} from '../../../core/errors/errors.ts'
import type { BackupEngine, SourceIdentity } from '../../../core/ports/data/backup-engine.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import { type Archive, isComplete, type LogEnd, type Manifest, manifestName } from './archive.ts'
import type { BackupSettings } from './options.ts'

export interface ArchiveContext {
  readonly node: HoldfastNode
  readonly settings: BackupSettings
  readonly archive: Archive
  readonly engine: BackupEngine
}

export interface NewestGeneration {
  readonly number: number
  readonly sinceMs: number
  /** `undefined` if it is damaged. */
  readonly manifest: Manifest | undefined
  /** The database whose log came last. */
  readonly source: SourceIdentity | undefined
  readonly end: LogEnd | undefined
  /** A log that has not grown for this long has no archiver. */
  readonly quietMs: number
}

/** The newest complete generation. @throws {ConfigurationError} its secret is missing. */
export async function readNewest({
  archive,
  engine,
  settings,
}: ArchiveContext): Promise<NewestGeneration | undefined> {
  const generation = (await archive.generations()).findLast(isComplete)
  if (generation === undefined) return undefined
  const manifest = await archive.read<Manifest>(manifestName(generation)).then(
    ({ head }) => head,
    // Drills report the damage, and it must not prevent the next base backup.
    (error) => (error instanceof CorruptDataError ? undefined : Promise.reject(error)),
  )
  const end = await archive.readLogEnd(generation.number)
  return {
    number: generation.number,
    sinceMs: generation.sinceMs,
    manifest,
    source: (end && engine.identityAt(end.position)) ?? manifest?.source,
    end,
    quietMs: Math.max(3 * (manifest?.logEveryMs ?? settings.logEveryMs), 3_000),
  }
}

function wrongOwnerError(
  { archive, settings }: ArchiveContext,
  owner: string | undefined,
  id: string,
): Error {
  const difference = owner === id ? 'has its id but not its latest commits' : `is ${id}`
  return new ConfigurationError(
    `${archive.location} holds the backup "${settings.name}" of the database ${owner}, and this one ${difference}. ` +
      'If the database was lost, restore it. Give another database its own backup name. ' +
      `If this one is its successor, pass replaces: '${owner}'`,
    { details: { owner, source: id } },
  )
}

const relationTo = async ({ engine }: ArchiveContext, newest: NewestGeneration | undefined) =>
  newest?.end && engine.relationTo?.(newest.number, newest.end.position)

/**
 * Changes nothing in the archive.
 * @returns the recorded owners.
 * @throws {ConfigurationError} it belongs to another database.
 */
export async function requireOwner(
  context: ArchiveContext,
  { id }: SourceIdentity,
): Promise<readonly string[]> {
  const owners = await context.archive.owners()
  const newest = await readNewest(context)
  const owner = owners.at(-1) ?? newest?.source?.id
  if (owner === undefined || owner === context.settings.replaces) return owners
  const original = newest?.source
  if (original?.id === id && (await context.engine.isCopyOf?.(original))) {
    throw new ConfigurationError(
      `${context.archive.location} holds the backup "${context.settings.name}" of ${original.path}, and this database is a copy of that file. ` +
        `Give the copy its own backup name. If it is the successor, move the old file away or pass replaces: '${owner}'`,
      { details: { owner, source: id } },
    )
  }
  if (owner === id && (await relationTo(context, newest)) !== 'behind') return owners
  throw wrongOwnerError(context, owner, id)
}

/** After a failover that has lost commits, `from` still has an address that it had before. */
async function isElsewhere({ engine }: ArchiveContext, newest: NewestGeneration): Promise<boolean> {
  const recorded = newest.manifest?.addresses ?? []
  const own = (await engine.addresses?.()) ?? []
  return recorded.length > 0 && own.length > 0 && !own.some((one) => recorded.includes(one))
}

/** Otherwise a former primary or a promoted copy would take the archive, and retention would delete the primary's generations. */
async function refuseOtherServer(context: ArchiveContext): Promise<void> {
  const newest = await readNewest(context)
  const owner = newest?.source?.id
  if (newest === undefined || owner === context.settings.replaces) return
  const { location } = context.archive
  const refuse = (problem: string): never => {
    throw new ConfigurationError(
      `${problem}. If this server is the right one, pass replaces: '${owner}'`,
      { details: { owner, isFormerPrimary: true } },
    )
  }
  const relation = await relationTo(context, newest)
  if (relation === 'deposed') {
    refuse(
      `this server is a former primary: ${location} has the log of a server that was promoted or restored since. Give from the current primary`,
    )
  }
  if (relation === 'forked' && (await isElsewhere(context, newest))) {
    refuse(
      `this server is a promoted copy: it has another address than the source of ${location}, and lacks a part of its log. Give a copy its own backup name`,
    )
  }
}

/** Throws only if the source is known to be a former primary or a copy. The archiver reports a source that cannot be reached. */
export async function refuseFormerPrimary(context: ArchiveContext): Promise<void> {
  if (context.engine.requirePrimary === undefined) return
  try {
    await context.engine.requirePrimary()
    await refuseOtherServer(context)
  } catch (error) {
    if (isHoldfastError(error) && error.details?.isFormerPrimary) throw error
  }
}

/** Makes this database the owner if that is allowed. If two race, one is rejected. */
async function takeOwnership(context: ArchiveContext, source: SourceIdentity): Promise<void> {
  const owners = await requireOwner(context, source)
  if (owners.at(-1) === source.id) return
  await context.archive.addOwner(owners.length + 1, source.id)
  const winner = (await context.archive.owners()).at(-1)
  if (winner !== source.id) throw wrongOwnerError(context, winner, source.id)
}

/**
 * Returns whether the generation receives this database's log. An archive of release 0.2 may not record its source, and then
 * matches any database.
 */
export async function isLogSource(
  context: ArchiveContext,
  newest: NewestGeneration,
  { id, branch }: SourceIdentity,
): Promise<boolean> {
  const { source = { id, branch } } = newest
  if (source.id !== id || source.branch !== branch) return false
  return ((await relationTo(context, newest)) ?? 'feeds') === 'feeds'
}

export const archiveInUseError = ({ archive }: ArchiveContext): Error =>
  new ConfigurationError(
    `${archive.location} is receiving the log of another database, of which this one is a copy or a successor; ` +
      'give a copy its own backup name, or stop the backup of the other',
  )

/**
 * Makes sure that no other database is shipping its log to the archive. If the newest log is another's, it must stay
 * unchanged for `quietMs`. Call this before starting a generation or continuing one on another server.
 * @returns a function that checks again, to call before the manifest is written.
 * @throws {ConfigurationError} from either call.
 */
export async function requireSoleSource(
  context: ArchiveContext,
  source: SourceIdentity,
  signal: AbortSignal,
): Promise<() => Promise<void>> {
  const { clock, timers } = context.node.runtime
  await requireOwner(context, source)
  await refuseOtherServer(context)
  const first = await readNewest(context)
  async function requireQuiet(): Promise<void> {
    const newest = await readNewest(context)
    if (newest === undefined || (await isLogSource(context, newest, source))) return
    const hasGrown = newest.number !== first?.number || newest.end?.pieces !== first.end?.pieces
    if (hasGrown) throw archiveInUseError(context)
  }
  if (first?.end !== undefined && !(await isLogSource(context, first, source))) {
    const leftMs = Math.ceil(first.end.untilMs + first.quietMs - clock.wallMs())
    await sleep(timers, Math.max(0, Math.min(leftMs, first.quietMs)), { signal })
    await requireQuiet()
  }
  await takeOwnership(context, source)
  return requireQuiet
}

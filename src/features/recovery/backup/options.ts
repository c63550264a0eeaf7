/**
 * The options of a backup, with their defaults and checks.
 */
import { ConfigurationError, InvalidArgumentError } from '../../../core/errors/errors.ts'
import {
  requireInteger,
  requireList,
  requireObject,
  requireText,
  shownValue,
} from '../../../core/options/arguments.ts'
import type { BackupSource } from '../../../core/ports/data/backup-engine.ts'
import type { ObjectStorage } from '../../../core/ports/data/object-store.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { requireSecrets } from '../../../core/primitives/encryption/keyring.ts'

export interface BackupOptions {
  /** `sqlite(path)`, `sqlite(connection)`, `postgres(pool)`, `postgres(url)` with one or several hosts, or what `replication()` returns. */
  readonly from: BackupSource
  /** `s3(client, { bucket })` or `files(folder)`. */
  readonly to: ObjectStorage
  /** The interval between full base backups, 100 to a year. A shorter one makes restores faster and uses more space. */
  readonly everyMs: number
  /** The retention period: how far back a restore must be possible. 0 to 100 years. */
  readonly retainMs: number
  /**
   * The interval between log uploads, and so the data lost with the machine (RPO). Each upload is one object. 10 to
   * 3_600_000.
   * @defaultValue 5_000
   */
  readonly logEveryMs?: number
  /**
   * The lease: how long after a crash of the archiving process another takes over. 100 to 3_600_000.
   * @defaultValue 15_000
   */
  readonly ttlMs?: number
  /**
   * Where drills restore. It needs space for the database and the log of one `everyMs`.
   * @defaultValue the system's temporary folder
   */
  readonly scratchFolder?: string
  /** Postgres: unlogged tables that are meant to come back empty, as `public.visits`. Any other causes a warning. */
  readonly unloggedTables?: readonly string[]
  /**
   * Encrypts the archive with AES-256-GCM: 32 to 1_000 random characters. In a list, the first encrypts and all decrypt,
   * and `'unencrypted'` stands for generations without encryption. A lost secret is a lost backup. Required on a
   * node with `secrets`.
   */
  readonly secret?: string | readonly string[] | undefined
  /**
   * The id of the database whose archive this one takes over, as after `pg_upgrade`. The error that refuses the new database
   * names it. Older generations stay until they expire.
   */
  readonly replaces?: string | undefined
}

export type BackupSettings = BackupOptions &
  Required<Pick<BackupOptions, 'logEveryMs' | 'ttlMs' | 'unloggedTables'>> & {
    readonly name: string
    readonly secrets: readonly string[] | undefined
  }

const yearMs = 366 * 86_400_000

export function resolveSettings(name: string, options: BackupOptions): BackupSettings {
  requireText('name of the backup', name, 80)
  const of = `of the backup "${name}"`
  requireObject(`options ${of}`, options, ['from', 'to', 'everyMs', 'retainMs'])
  const { to, logEveryMs = 5_000, ttlMs = 15_000, scratchFolder, unloggedTables } = options
  requireSource(`from ${of}`, options.from)
  if (typeof to?.objectStore !== 'function') {
    throw new InvalidArgumentError(`to ${of} is ${shownValue(to)}; expected s3(…) or files(…)`)
  }
  requireInteger(`everyMs ${of}`, options.everyMs, 100, yearMs)
  requireInteger(`retainMs ${of}`, options.retainMs, 0, 100 * yearMs)
  requireInteger(`logEveryMs ${of}`, logEveryMs, 10, 3_600_000)
  requireInteger(`ttlMs ${of}`, ttlMs, 100, 3_600_000)
  if (scratchFolder !== undefined) requireText(`scratchFolder ${of}`, scratchFolder, 4_096)
  if (unloggedTables !== undefined) requireList(`unloggedTables ${of}`, unloggedTables, 1_000)
  for (const table of unloggedTables ?? []) requireText(`an unlogged table ${of}`, table, 300)
  if (options.replaces !== undefined) requireText(`replaces ${of}`, options.replaces, 4_200)
  const secrets = typeof options.secret === 'string' ? [options.secret] : options.secret
  if (secrets !== undefined) requireSecrets(secrets, `${of.slice(3)}: secret`)
  return { ...options, name, secrets, logEveryMs, ttlMs, unloggedTables: unloggedTables ?? [] }
}

/** The node's secrets cannot stand in: a rotation retires them as soon as no live value needs them. */
export function requireSecretChoice(node: HoldfastNode, { name, secrets }: BackupSettings): void {
  if (secrets !== undefined || !node.encryption.isOn) return
  throw new ConfigurationError(
    `the node has secrets, but they do not encrypt the backup "${name}"; give it a secret of its own, ` +
      "as secret: [NEW, 'unencrypted'] if it has an archive already, or secret: 'unencrypted' to keep it readable",
  )
}

export function requireSource(subject: string, source: BackupSource): void {
  if (typeof source?.backupEngine === 'function') return
  const isDriver = typeof source === 'object' && source !== null && 'offers' in source
  const shown = isDriver && 'name' in source ? `the driver ${source.name}` : shownValue(source)
  throw new InvalidArgumentError(`${subject} is ${shown}; expected sqlite(…) or postgres(…)`)
}

export function parseTargetTime(at: Date | undefined): number | undefined {
  if (at === undefined || (at instanceof Date && !Number.isNaN(at.getTime()))) return at?.getTime()
  throw new InvalidArgumentError(`at is ${shownValue(at)}; expected a valid Date`)
}

/**
 * The files that a restore adds to a data folder.
 */

import { existsSync } from 'node:fs'
import { chown, readdir, stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import process from 'node:process'
import { fileMode } from '../../../core/runtime/disk.ts'
import { runProgram } from './programs.ts'

/** The settings that the control file records, by their labels in `pg_controldata`. */
const recordedSettings = {
  wal_level: 'wal_level',
  wal_log_hints: 'wal_log_hints',
  max_connections: 'max_connections',
  max_worker_processes: 'max_worker_processes',
  max_wal_senders: 'max_wal_senders',
  max_prepared_xacts: 'max_prepared_transactions',
  max_locks_per_xact: 'max_locks_per_transaction',
  track_commit_timestamp: 'track_commit_timestamp',
}

const heading = '# Written by a restore of Holdfast, because the backup did not have this file.'

const localRules = ['all', 'replication'].flatMap((database) => [
  `local ${database} all peer`,
  `host ${database} all 127.0.0.1/32 scram-sha-256`,
  `host ${database} all ::1/128 scram-sha-256`,
])

export type Settings = Readonly<Record<string, string>>

/** Call it before the recovery, which records the settings of its own server. */
export async function readSourceSettings(programs: string, data: string): Promise<Settings> {
  const control = await runProgram(join(programs, 'pg_controldata'), [data])
  return Object.fromEntries(
    Object.entries(recordedSettings).flatMap(([label, name]) => {
      const value = new RegExp(`^${label} setting: +(\\w+)$`, 'm').exec(control)?.[1]
      return value === undefined ? [] : [[name, value]]
    }),
  )
}

/**
 * A base backup has only the data folder, and Debian keeps the configuration elsewhere.
 * @returns the names of the files that it wrote.
 */
export async function writeMissingConfig(
  data: string,
  source: Settings,
): Promise<readonly string[]> {
  // The source may have raised this limit after its base backup.
  const prepared = (await readdir(join(data, 'pg_twophase'))).length
  const settings = {
    listen_addresses: 'localhost',
    ...source,
    max_prepared_transactions: Math.max(Number(source.max_prepared_transactions ?? 0), prepared),
  }
  const missing = Object.entries({
    'postgresql.conf': Object.entries(settings).map(([name, value]) => `${name} = '${value}'`),
    'pg_hba.conf': localRules,
    'pg_ident.conf': [],
  }).filter(([name]) => !existsSync(join(data, name)))
  for (const [name, lines] of missing) {
    await writeDataFile(data, name, [heading, ...lines, ''].join('\n'))
  }
  return missing.map(([name]) => name)
}

/** The file is synced, and belongs to the owner of the folder. */
export async function writeDataFile(data: string, name: string, text: string): Promise<void> {
  const path = join(data, name)
  await writeFile(path, text, { mode: fileMode, flush: true })
  const { uid, gid } = await stat(data)
  if (process.getuid?.() === 0) await chown(path, uid, gid)
}

/**
 * Data folders for Postgres, and the user that owns them.
 */
import { readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import process from 'node:process'
import { enginePath } from '../availability.ts'
import { copyTemplate, run } from '../template.ts'
import type { Owner } from '../workspace.ts'

/** Postgres refuses to run as root; there it runs as the user that its package has made. */
export function postgresOwner(): Owner {
  if (process.getuid?.() !== 0) return {}
  const line = readFileSync('/etc/passwd', 'utf8')
    .split('\n')
    .find((entry) => entry.startsWith('postgres:'))
  if (line === undefined) throw new Error('as root, Postgres needs a user "postgres"')
  const [, , uid, gid] = line.split(':')
  return { uid: Number(uid), gid: Number(gid) }
}

/** A fresh cluster: user `postgres` without a password, UTF-8, sorted by bytes. */
export function postgresData(engine: 'postgres' | 'postgres18' = 'postgres'): Promise<string> {
  const initdb = join(dirname(enginePath(engine)), 'initdb')
  const owner = postgresOwner()
  // Without syncing: nothing here has to survive a power cut. Small WAL files make small copies.
  const options = '-U postgres -A trust -E UTF8 --locale=C --wal-segsize=1 --no-sync'.split(' ')
  return copyTemplate({
    engine,
    owner,
    async version() {
      const { stdout } = await run(initdb, ['--version'])
      return /\d[\w.]*/.exec(stdout)?.[0] ?? 'unknown'
    },
    async make(folder) {
      await run(initdb, ['-D', folder, ...options], { cwd: folder, ...owner })
    },
  })
}

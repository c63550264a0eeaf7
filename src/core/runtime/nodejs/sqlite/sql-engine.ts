/**
 * SqlEngine on Node. A file has one owner in the whole process, however many runtimes and handles use
 * it: two owners would wait for each other's lock. The last handle that closes ends the thread.
 */

import { realpathSync } from 'node:fs'
import { basename, dirname, join, resolve } from 'node:path'
import { ClosedError, InvalidArgumentError } from '../../../errors/errors.ts'
import { processWide } from '../../modules/process-wide.ts'
import type { SqlEngine, SqlFile, SqlOpenOptions } from '../../sql.ts'
import { bootId } from '../clock.ts'
import { type StartThread, startSqliteThread } from './thread/sqlite-thread.ts'
import {
  type EventReporter,
  type SqliteThreadClient,
  sqliteThreadClient,
} from './thread/sqlite-thread-client.ts'

export interface SqlEngineOptions {
  readonly startThread?: StartThread
  readonly notice?: EventReporter
}

export interface NodeSqlEngine extends SqlEngine {
  /** Closes every file opened through this engine. */
  close(): Promise<void>
}

interface SharedFile {
  readonly owner: SqliteThreadClient
  handles: number
  /** Set when the last handle has closed. A new handle must wait for it. */
  closing?: Promise<void>
}

const owners = processWide('sql-engine.owners', () => new Map<string, SharedFile>())

const busyMsDefault = 5_000
const busyMsMax = 600_000
const migrationsMax = 10_000

export function sqlEngine(options: SqlEngineOptions = {}): NodeSqlEngine {
  const files = new Set<SqlFile>()
  let closed = false

  return {
    async open(request) {
      if (closed) throw new ClosedError('the runtime is closed')
      requireOptions(request)
      const { migrations, busyMs = busyMsDefault } = request
      const path = canonicalPath(request.path)
      const shared = await acquireFile(path, options)
      try {
        const opening = shared.owner.open(migrations, busyMs, request.hasExternalCheckpoints)
        // This runs after the microtask that starts the thread and sends the request.
        if (request.whileOpening) queueMicrotask(request.whileOpening)
        await opening
      } catch (error) {
        await releaseFile(path, shared)
        throw error
      }
      const file = sqlFile(shared.owner, busyMs, path, () => {
        files.delete(file)
        return releaseFile(path, shared)
      })
      files.add(file)
      return file
    },
    async close() {
      closed = true
      await Promise.all([...files].map((file) => file.close()))
    },
  }
}

async function acquireFile(path: string, options: SqlEngineOptions): Promise<SharedFile> {
  for (;;) {
    const existing = owners.get(path)
    if (existing?.closing) {
      await existing.closing
      continue
    }
    if (existing) {
      existing.handles++
      return existing
    }
    const { startThread = startSqliteThread, notice } = options
    const owner = sqliteThreadClient({ path, bootId: bootId() }, startThread, notice)
    const shared: SharedFile = { owner, handles: 1 }
    owners.set(path, shared)
    return shared
  }
}

async function releaseFile(path: string, shared: SharedFile): Promise<void> {
  shared.handles--
  if (shared.handles > 0) return
  shared.closing = shared.owner.close().finally(() => owners.delete(path))
  await shared.closing
}

function sqlFile(
  owner: SqliteThreadClient,
  busyMs: number,
  path: string,
  release: () => Promise<void>,
): SqlFile {
  const running = new Set<Promise<unknown>>()
  const listening = new Set<() => void>()
  let closing: Promise<void> | undefined

  function requireOpen(): void {
    if (closing) throw new ClosedError(`"${path}" is closed`)
  }

  async function finish(): Promise<void> {
    for (const stop of listening) stop()
    await Promise.allSettled(running)
    await release()
  }

  return {
    async run(batch) {
      requireOpen()
      const work = owner.run(batch, busyMs)
      running.add(work)
      try {
        return await work
      } finally {
        running.delete(work)
      }
    },
    listen(topic, wake) {
      requireOpen()
      const stop = owner.listen(topic, wake)
      const unlisten = (): void => {
        listening.delete(unlisten)
        stop()
      }
      listening.add(unlisten)
      return unlisten
    },
    close() {
      closing ??= finish()
      return closing
    },
  }
}

/** One name for one file, so that two spellings of a path find the same owner. */
function canonicalPath(path: string): string {
  const absolute = resolve(path)
  try {
    return realpathSync(absolute)
  } catch {
    try {
      return join(realpathSync(dirname(absolute)), basename(absolute))
    } catch {
      return absolute // the folder is missing, and the owner will say so
    }
  }
}

function requireOptions({ path, migrations, busyMs = busyMsDefault }: SqlOpenOptions): void {
  if (typeof path !== 'string' || path === '' || path === ':memory:' || path.includes('\0')) {
    throw new InvalidArgumentError(`path is ${JSON.stringify(path)}; expected the name of a file`)
  }
  if (!Array.isArray(migrations) || migrations.length > migrationsMax) {
    throw new InvalidArgumentError(`migrations: expected a list of at most ${migrationsMax}`)
  }
  if (!(Number.isSafeInteger(busyMs) && busyMs >= 0 && busyMs <= busyMsMax)) {
    throw new InvalidArgumentError(`busyMs is ${busyMs}; expected 0 to ${busyMsMax}`)
  }
}

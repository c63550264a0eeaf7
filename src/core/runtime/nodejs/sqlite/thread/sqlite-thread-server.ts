/**
 * The server side of the SQLite thread. It opens the file, feeds the group commit, checkpoints the log and listens for
 * notifications. The replies of one tick are sent together.
 */
import { errorMessage } from '../../../../errors/describe-error.ts'
import { UnavailableError } from '../../../../errors/errors.ts'
import type { SqlOutcome, SqlStatement } from '../../../sql.ts'
import { createCallGuard, guardDatabase } from '../../thread-shutdown.ts'
import { GroupCommit } from '../group-commit.ts'
import { notificationPeers } from '../notification-peers.ts'
import { notificationSockets, removeStaleAddress } from '../notification-sockets.ts'
import { loadSqlite } from '../sqlite-library.ts'
import { configure, migrate, openDatabase, readVersion } from '../sqlite-open.ts'
import { walCheckpointer } from '../wal-checkpointer.ts'
import { encodeError, type Reply, type Request, type WorkerSettings } from './messages.ts'

export interface SqliteThreadServer {
  receive(requests: readonly Request[]): void
}

/** Registering as a peer can wait long for the lock, because no caller waits for it. */
const registerBusyMs = 60_000
/** Deregistering delays `close`, and the next sender removes a stale row anyway. */
const deregisterBusyMs = 100

export function sqliteThreadServer(
  { path, bootId, gate: shutdownFlags }: WorkerSettings,
  send: (replies: readonly Reply[]) => void,
  exit: () => void,
): SqliteThreadServer {
  let outbox: Reply[] = []
  let opening: Promise<GroupCommit> | undefined
  let queue: GroupCommit | undefined
  let topics: ReadonlySet<string> = new Set()
  /** The most migrations that any handle of this process knows. Another process may apply more at any time. */
  let migrationsKnown = 0
  /** Once set, commits no longer register this process, which would undo its removal. */
  let isClosing = false
  const peers = notificationPeers(bootId, process.pid)
  const wal = walCheckpointer(path, () => requireOpen(queue, path).database)

  function reply(message: Reply): void {
    outbox.push(message)
    // The first reply of a turn schedules one message for all.
    if (outbox.length > 1) return
    queueMicrotask(() => {
      const replies = outbox
      outbox = []
      send(replies)
    })
  }

  function replyWithError(id: number, error: unknown): void {
    reply({ kind: 'failed', id, error: encodeError(error) })
  }

  const sockets = notificationSockets({
    received(notified) {
      const subscribed = notified.filter((topic) => topics.has(topic))
      if (subscribed.length > 0) reply({ kind: 'hinted', topics: subscribed })
    },
    missed: () => reply({ kind: 'hinted', topics: [...topics] }),
    stale(address) {
      removeStaleAddress(address)
      updatePeers(peers.removal(address), registerBusyMs)
    },
  })

  /** Writes to the peer table. A failure only loses notifications. */
  function updatePeers(
    statements: readonly SqlStatement[],
    busyMs: number,
    done: () => void = () => {},
  ): void {
    const batch = { statements, durability: 'relaxed' } as const
    queue?.push({ batch, busyMs, done, failed: () => {} })
  }

  async function listen(subscribed: readonly string[]): Promise<void> {
    topics = new Set(subscribed)
    if (topics.size === 0 || sockets.address !== undefined) return
    try {
      await opening
      const address = await sockets.listen()
      // Commits before the registration sent no notification, so wake all listeners once.
      updatePeers(peers.registration(address), registerBusyMs, () => {
        reply({ kind: 'hinted', topics: [...topics] })
      })
    } catch (error) {
      // Without a socket, listeners rely on slow polling. Report that.
      reply({ kind: 'noted', event: 'sqlHintsOff', reason: errorMessage(error) })
    }
  }

  async function start(busyMs: number): Promise<GroupCommit> {
    const pass = createCallGuard(shutdownFlags)
    // Loading and opening run native code too.
    const loaded = pass(loadSqlite)
    const openGuarded = (name: string) => pass(() => guardDatabase(loaded.open(name), pass))
    const library = { ...loaded, open: openGuarded }
    const database = await openDatabase(library, path, busyMs)
    queue = new GroupCommit({
      path,
      database,
      pass,
      reopen() {
        const fresh = library.open(path)
        configure(fresh)
        wal.configure(fresh)
        return fresh
      },
      afterBegin: (current) => void readVersion(current, path, migrationsKnown),
      beforeCommit: (current, hasTopics) =>
        peers.addresses(current, isClosing ? undefined : sockets.address, hasTopics),
      notify: (addresses, changed) => sockets.send(addresses, changed),
      onCommit: wal.onCommit,
    })
    return queue
  }

  async function open(request: Request & { readonly kind: 'open' }): Promise<void> {
    migrationsKnown = Math.max(migrationsKnown, request.migrations.length)
    try {
      opening ??= start(request.busyMs).catch((error: unknown) => {
        opening = undefined // so that the next open tries again
        throw error
      })
      const { database } = await opening
      if (request.hasExternalCheckpoints) wal.disableCheckpoints()
      await migrate(database, path, request.migrations, request.busyMs)
      reply({ kind: 'done', id: request.id })
    } catch (error) {
      replyWithError(request.id, error)
    }
  }

  async function close(id: number): Promise<void> {
    await opening?.catch(() => {})
    isClosing = true
    if (sockets.address !== undefined) updatePeers(peers.removal(sockets.address), deregisterBusyMs)
    await queue?.drained()
    sockets.close()
    wal.stop()
    if (queue) wal.truncate()
    queue?.database.close()
    reply({ kind: 'done', id })
    setImmediate(exit)
  }

  function run({ id, batch, busyMs }: Request & { readonly kind: 'run' }): void {
    const work = {
      batch,
      busyMs,
      done: (outcome: SqlOutcome) => reply({ kind: 'done', id, outcome }),
      failed: (error: unknown) => replyWithError(id, error),
    }
    if (queue) {
      queue.push(work)
    } else if (opening) {
      opening.then((opened) => opened.push(work), work.failed)
    } else {
      work.failed(new UnavailableError(`"${path}" is not open`))
    }
  }

  return {
    receive(requests) {
      for (const request of requests) {
        if (request.kind === 'run') run(request)
        else if (request.kind === 'open') void open(request)
        else if (request.kind === 'listen') void listen(request.topics)
        else void close(request.id)
      }
    },
  }
}

function requireOpen(queue: GroupCommit | undefined, path: string): GroupCommit {
  if (queue) return queue
  throw new UnavailableError(`"${path}" is not open`)
}

/**
 * Change notifications between the processes that share a SQLite file. A listening process opens a local socket and stores its
 * address in the file. A writer reads the addresses in its transaction, and sends the topics to each after the commit. A
 * process without listeners opens no socket.
 *
 * A notification can be lost (a full socket, a dead peer, another user's socket), so listeners also poll slowly. The wire
 * format is the line `holdfast-hint 1`, then one topic per line.
 */
import { chmodSync, rmSync } from 'node:fs'
import type { Server, Socket } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'

/** Loaded on first use, like `node:crypto` below. A short program sends no notifications, and waits for this thread to start. */
const net = () => process.getBuiltinModule('node:net')

const versionLine = 'holdfast-hint 1'
/** The most processes that are notified. Any others rely on polling. */
export const peersMax: number = 256
/** Topics that wait for one slow peer; more are dropped. */
const waitingMax = 1_024
const lineMax = 1_024
const connectionsMax = 1_024
/** A peer connects before its call resolves, but writes a moment later. */
const firstTopicWithinMs = 50

export interface NotificationSockets {
  /** The socket of this process, or `undefined` until it listens. */
  readonly address: string | undefined
  /** Opens the socket. Safe to repeat. */
  listen(): Promise<string>
  /** Sends the topics to each address. */
  send(addresses: readonly string[], topics: Iterable<string>): void
  close(): void
}

export interface NotificationHandlers {
  received(topics: readonly string[]): void
  /** Called when a peer connects but sends no topic, because it stopped right after its commit. */
  missed?(): void
  /** Called when no process listens at this address any more. */
  stale(address: string): void
}

export function notificationSockets({
  received,
  missed,
  stale,
}: NotificationHandlers): NotificationSockets {
  const outgoing = new Map<string, PeerConnection>()
  let server: Server | undefined
  let address: string | undefined
  let opening: Promise<string> | undefined

  async function open(): Promise<string> {
    const path = newAddress()
    const listener = net().createServer((socket) => receiveLines(socket.unref(), received, missed))
    listener.maxConnections = connectionsMax
    listener.unref()
    await new Promise<void>((resolve, reject) => {
      listener.once('error', reject)
      listener.listen(path, resolve)
    })
    listener.on('error', () => {})
    if (process.platform !== 'win32') chmodSync(path, 0o600)
    server = listener
    address = path
    return path
  }

  return {
    get address() {
      return address
    },
    listen() {
      opening ??= open()
      return opening
    },
    send(addresses, topics) {
      for (const target of addresses) {
        if (target === address) continue
        let peer = outgoing.get(target)
        if (!peer) {
          const connection = connectToPeer(target, (gone) => {
            if (outgoing.get(target) === connection) outgoing.delete(target)
            if (gone) stale(target)
          })
          outgoing.set(target, connection)
          peer = connection
        }
        peer.send(topics)
      }
    },
    close() {
      for (const peer of outgoing.values()) peer.close()
      outgoing.clear()
      server?.close()
      server = undefined
    },
  }
}

/** Removes what a killed process left in the temporary folder; never a file that is not ours. */
export function removeStaleAddress(address: string): void {
  if (/[\\/]holdfast-[0-9a-f]{24}\.sock$/.test(address)) rmSync(address, { force: true })
}

function newAddress(): string {
  const id = process.getBuiltinModule('node:crypto').randomBytes(12).toString('hex')
  return process.platform === 'win32'
    ? `\\\\.\\pipe\\holdfast-${id}`
    : join(tmpdir(), `holdfast-${id}.sock`)
}

interface PeerConnection {
  send(topics: Iterable<string>): void
  close(): void
}

/** While the peer is slow, topics are buffered in a set, which drops duplicates. */
function connectToPeer(address: string, onClose: (gone: boolean) => void): PeerConnection {
  const waiting = new Set<string>()
  let writable = false
  let closed = false
  const socket = net().connect(address).unref()

  function flush(): void {
    if (!writable || waiting.size === 0) return
    const text = `${[...waiting].join('\n')}\n`
    waiting.clear()
    writable = socket.write(text)
  }

  socket.on('connect', () => {
    writable = socket.write(`${versionLine}\n`)
    flush()
  })
  socket.on('drain', () => {
    writable = true
    flush()
  })
  let gone = false
  socket.on('error', (error: NodeJS.ErrnoException) => {
    gone = isGone(error)
  })
  socket.on('close', () => {
    onClose(gone)
    if (!gone && !closed) probe(address, () => onClose(true))
  })
  socket.resume() // the peer sends nothing, but reading detects its close

  return {
    send(topics) {
      for (const topic of topics) if (waiting.size < waitingMax) waiting.add(topic)
      flush()
    },
    close() {
      closed = true
      socket.destroy()
    },
  }
}

/** Checks once whether the peer of a broken connection still listens, so that dead peers are removed from the table. */
function probe(address: string, onGone: () => void): void {
  const socket = net().connect(address).unref()
  socket.on('connect', () => socket.destroy())
  socket.on('error', (error: NodeJS.ErrnoException) => {
    if (isGone(error)) onGone()
  })
}

function isGone({ code }: NodeJS.ErrnoException): boolean {
  return code === 'ECONNREFUSED' || code === 'ENOENT'
}

function receiveLines(
  socket: Socket,
  received: NotificationHandlers['received'],
  missed = (): void => {},
): void {
  const firstTopicTimer = setTimeout(missed, firstTopicWithinMs).unref()
  let rest = ''
  let hasVersion = false
  socket.setEncoding('utf8')
  socket.on('error', () => {})
  socket.on('data', (text: string) => {
    const lines = (rest + text).split('\n')
    rest = lines.pop() ?? ''
    if (!hasVersion && lines.length > 0) {
      // The lines of another version may mean something else, so fall back to polling.
      const firstLine = lines.shift()
      if (firstLine !== versionLine) return socket.destroy()
      hasVersion = true
    }
    if (rest.length > lineMax) return socket.destroy()
    if (lines.length === 0) return
    clearTimeout(firstTopicTimer)
    received(lines)
  })
}

/**
 * Accepts connections from peers. It rejects invalid peers during the handshake, and passes messages and snapshots from the
 * others to the host.
 */
import { errorMessage } from '../../../errors/describe-error.ts'
import type { MemberId } from '../../../protocols/raft/log/entry.ts'
import type { Message } from '../../../protocols/raft/message.ts'
import type { ByteStream, Listener } from '../../../runtime/network.ts'
import type { Runtime } from '../../../runtime/runtime.ts'
import { type Channel, channel } from './channel.ts'
import { decodeMessages } from './message-codec.ts'
import { PeerError, type PeerRefusal } from './peer-error.ts'
import type { Self } from './peer-handshake.ts'
import {
  decodeHello,
  encodeNumber,
  encodeRefusal,
  encodeWelcome,
  frameBytesMax,
  frameKinds,
  greetingBytesMax,
  type Hello,
} from './wire-format.ts'

export interface DoorOptions {
  readonly self: Self
  readonly listen: string
  /** The idle timeout of a connection. Members ping more often than this. */
  readonly silenceMs: number
  isRetired(peer: MemberId): boolean
  /** Called after a handshake, with the address that the peer advertises. */
  met(peer: MemberId, address: string): void
  receive(messages: readonly Message[]): void
  /** Takes over a channel on which a snapshot will come. */
  snapshot(peer: MemberId, open: Channel): void
  turnedAway(remote: string, error: PeerError): void
}

export interface Door {
  readonly address: string
  close(): Promise<void>
}

/** The limit of concurrent streams, including those that have not finished the handshake. */
const streamsMax = 1_024

export async function door(runtime: Runtime, options: DoorOptions): Promise<Door> {
  const { self } = options
  const all = new Set<Channel>()
  const logs = new Map<MemberId, Channel>()
  let streams = 0
  let closed = false

  function enter(raw: ByteStream): void {
    if (closed || streams >= streamsMax) {
      raw.destroy()
      return
    }
    streams += 1
    runtime.tasks.spawn('raft-door', async () => {
      try {
        await admit(raw)
      } catch (error) {
        options.turnedAway(raw.remote, strange(raw.remote, error))
      } finally {
        streams -= 1
      }
    })
  }

  /** Resolves when the channel is over. */
  async function admit(stream: ByteStream): Promise<void> {
    const { open, hello } = await greeting(runtime, stream, self.greetingMs)
    all.add(open)
    const over = new Promise<void>((resolve) => {
      // The peer must send nothing before the welcome.
      open.listen({
        frame: () => open.close(new PeerError('malformed', 'words before the welcome')),
        closed: () => resolve(),
      })
      void decide(hello).then((reason) => {
        if (reason === undefined) welcome(open, hello, resolve)
        else {
          options.turnedAway(open.remote, new PeerError(reason, refusalText(hello, reason)))
          open.send(frameKinds.refusal, encodeRefusal(reason))
          open.end()
          resolve()
        }
      })
    })
    await over
    all.delete(open)
  }

  async function decide(hello: Hello): Promise<PeerRefusal | undefined> {
    const { versions } = self
    if (hello.clusterId !== self.clusterId) return 'cluster'
    if (hello.to !== self.id || hello.from === self.id) return 'member'
    if (hello.max < versions.min || hello.min > versions.max) return 'version'
    if (options.isRetired(hello.from)) return 'retired'
    try {
      if (!(await self.approve(hello.from, hello.diskId))) return 'disk'
    } catch {
      // The disk id could not be pinned, so new peers must retry later.
      return 'busy'
    }
    return closed ? 'closed' : undefined
  }

  function welcome(open: Channel, hello: Hello, over: () => void): void {
    const version = Math.min(hello.max, self.versions.max)
    open.allow(frameBytesMax)
    open.send(frameKinds.welcome, encodeWelcome({ version, diskId: self.diskId }))
    options.met(hello.from, hello.address)
    if (hello.purpose === 'log') hear(open, hello.from, over)
    else {
      options.snapshot(hello.from, open)
      over()
    }
  }

  function hear(open: Channel, peer: MemberId, over: () => void): void {
    // The newest stream replaces an older one, which must be half-open.
    logs.get(peer)?.close(new PeerError('closed', `"${peer}" dialled again`))
    logs.set(peer, open)
    let heardMs = runtime.clock.monotonicMs()
    const watch = (): void => {
      const silentMs = runtime.clock.monotonicMs() - heardMs
      if (silentMs >= options.silenceMs) open.close(new PeerError('silent', `"${peer}" is silent`))
      else timer = runtime.timers.schedule(options.silenceMs - silentMs, watch)
    }
    let timer = runtime.timers.schedule(options.silenceMs, watch)
    open.listen({
      frame(kind, body) {
        heardMs = runtime.clock.monotonicMs()
        if (kind === frameKinds.messages) {
          options.receive(decodeMessages(body, peer, self.id))
        } else if (kind === frameKinds.ping) open.send(frameKinds.pong, encodeNumber(0))
        else throw new PeerError('malformed', `frame of kind ${kind}`)
      },
      closed() {
        timer.cancel()
        if (logs.get(peer) === open) logs.delete(peer)
        over()
      },
    })
  }

  const listener: Listener = await runtime.network.listen(options.listen, enter)
  return {
    address: listener.address,
    async close() {
      closed = true
      await listener.close()
      for (const open of [...all]) open.close(new PeerError('closed', 'this member is closing'))
    },
  }
}

function greeting(
  { timers }: Runtime,
  stream: ByteStream,
  greetingMs: number,
): Promise<{ readonly open: Channel; readonly hello: Hello }> {
  return new Promise((resolve, reject) => {
    const timer = timers.schedule(greetingMs, () => {
      open.close(new PeerError('silent', `${stream.remote} said nothing`))
    })
    const open = channel(stream, greetingBytesMax, {
      frame(kind, body) {
        if (kind !== frameKinds.hello) throw new PeerError('malformed', 'no hello')
        const hello = decodeHello(body)
        timer.cancel()
        resolve({ open, hello })
      },
      closed(error) {
        timer.cancel()
        reject(error ?? new PeerError('silent', `${stream.remote} hung up`))
      },
    })
  })
}

function refusalText({ from, to }: Hello, reason: PeerRefusal): string {
  const explanations: Partial<Record<PeerRefusal, string>> = {
    disk: 'has another folder than before, so its log and votes are lost',
    retired: 'was removed from the group',
    member: `expected the member "${to}" at this address`,
    cluster: 'belongs to another cluster',
    version: 'has no protocol version in common with this member',
  }
  return `"${from}" ${explanations[reason] ?? `cannot be admitted now (${reason})`}`
}

function strange(remote: string, error: unknown): PeerError {
  if (error instanceof PeerError) return error
  const text = errorMessage(error)
  return new PeerError('malformed', `${remote}: ${text}`, error)
}

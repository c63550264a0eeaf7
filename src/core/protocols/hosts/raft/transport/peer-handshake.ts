/**
 * The dialing side of the handshake. It identifies this member, and verifies the peer's name and disk id.
 */

import type { Runtime } from '../../../../runtime/runtime.ts'
import type { MemberId } from '../../../raft/log/entry.ts'
import { type Channel, channel } from './channel.ts'
import { PeerError, RefusedByPeer } from './peer-error.ts'
import {
  decodeRefusal,
  decodeWelcome,
  encodeHello,
  frameBytesMax,
  frameKinds,
  handshakeBytesMax,
  type Purpose,
} from './wire-format.ts'

/** The identity that this member presents to peers. */
export interface LocalPeer {
  readonly id: MemberId
  readonly clusterId: string
  readonly diskId: string
  /** Protocol versions it speaks. */
  readonly versions: { readonly min: number; readonly max: number }
  /** The timeout for connecting, and for the handshake. Both grow for a slow peer. */
  readonly greetingMs: number
  /** Pins the disk of a member at first contact. @returns `false` if another one is pinned. */
  approve(peer: MemberId, diskId: string): Promise<boolean>
}

export interface DialOptions {
  readonly peer: MemberId
  readonly target: string
  /** This member's advertised address. */
  readonly address: string
  readonly purpose: Purpose
  readonly signal: AbortSignal
}

/** @throws {PeerError} @throws {UnavailableError} */
export async function dial(
  runtime: Runtime,
  self: LocalPeer,
  options: DialOptions,
): Promise<Channel> {
  const { signal, target } = options
  const beganMs = runtime.clock.monotonicMs()
  const stream = await runtime.network.connect(target, { timeoutMs: self.greetingMs, signal })
  // A peer that was slow to connect will be slow to greet.
  const greetingMs = Math.max(self.greetingMs, 2 * (runtime.clock.monotonicMs() - beganMs))
  const { open, diskId } = await handshake(runtime, { ...self, greetingMs }, options, (events) =>
    channel(stream, handshakeBytesMax, events),
  )
  const approved = await self.approve(options.peer, diskId)
  if (!approved) {
    const error = new PeerError('disk', `"${options.peer}" has another disk than it had`)
    open.close(error)
    throw error
  }
  if (signal.aborted) {
    const error = new PeerError('closed', 'this member is closing')
    open.close(error)
    throw error
  }
  if (open.over) throw new PeerError('silent', `"${options.peer}" hung up after its welcome`)
  open.allow(frameBytesMax)
  return open
}

function handshake(
  runtime: Runtime,
  self: LocalPeer,
  { peer, target, address, purpose }: DialOptions,
  openChannel: (events: Parameters<typeof channel>[2]) => Channel,
): Promise<{ readonly open: Channel; readonly diskId: string }> {
  return new Promise((resolve, reject) => {
    const timer = runtime.timers.schedule(self.greetingMs, () => {
      open.close(new PeerError('silent', `"${peer}" at ${target} did not answer the greeting`))
    })
    const open = openChannel({
      frame(kind, body) {
        if (kind === frameKinds.refusal) {
          const reason = decodeRefusal(body)
          const detail =
            reason === 'disk' ? 'disk: it knows this member with another folder' : reason
          throw new RefusedByPeer(reason, `"${peer}" at ${target} refused the link: ${detail}`)
        }
        if (kind !== frameKinds.welcome) throw new PeerError('malformed', 'no welcome')
        const { version, diskId } = decodeWelcome(body)
        if (version < self.versions.min || version > self.versions.max) {
          throw new PeerError('version', `"${peer}" chose version ${version}`)
        }
        timer.cancel()
        open.listen(rejectFrames)
        resolve({ open, diskId })
      },
      closed(error) {
        timer.cancel()
        reject(error ?? new PeerError('silent', `"${peer}" at ${target} hung up`))
      },
    })
    const { min, max } = self.versions
    const { id: from, clusterId, diskId } = self
    const hello = { min, max, clusterId, from, to: peer, address, diskId, purpose }
    open.send(frameKinds.hello, encodeHello(hello))
  })
}

/** The peer must send nothing between its welcome and the first request. */
const rejectFrames: Parameters<typeof channel>[2] = {
  frame() {
    throw new PeerError('malformed', 'words between the greeting and the talk')
  },
  closed() {},
}

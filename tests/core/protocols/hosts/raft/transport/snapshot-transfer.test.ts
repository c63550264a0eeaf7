import { describe, expect, it } from 'vitest'
import { inVirtualTime } from '../../../../../../src/api/testing.ts'
import type {
  RaftStorage,
  StoredSnapshot,
} from '../../../../../../src/core/protocols/hosts/raft/storage/types.ts'
import {
  type Channel,
  channel,
} from '../../../../../../src/core/protocols/hosts/raft/transport/channel.ts'
import {
  receiveSnapshot,
  sendSnapshot,
} from '../../../../../../src/core/protocols/hosts/raft/transport/snapshot-transfer.ts'
import {
  frameBytesMax,
  pieceBytes,
} from '../../../../../../src/core/protocols/hosts/raft/transport/wire-format.ts'
import type { SnapshotMark } from '../../../../../../src/core/protocols/raft/log/entry.ts'
import type { Runtime } from '../../../../../../src/core/runtime/runtime.ts'
import { sleep } from '../../../../../../src/core/runtime/sleep.ts'
import { firstMembers } from '../../../../../scenarios/raft/members.sim.ts'
import { type Middle, streamPair } from '../../../../../scenarios/raft/stream-pair.sim.ts'

const mark: SnapshotMark = { index: 9, term: 2, configuration: firstMembers(['a']) }
const content = Uint8Array.from({ length: 12 * pieceBytes + 17 }, (_, at) => (at * 31) & 255)

/** What a sender has. `reads` is where it was read, to see what a resumed talk sends again. */
function stored(reads: number[] = []): StoredSnapshot {
  return {
    mark,
    sizeBytes: content.length,
    async readAt(position, length) {
      reads.push(position)
      return content.slice(position, position + length)
    },
    async *pieces() {
      yield content
    },
    async close() {},
  }
}

/** What a receiver keeps, also over a broken link. */
function kept(verify = async () => {}) {
  const here = { bytes: new Uint8Array(0), finished: false }
  const storage: Pick<RaftStorage, 'receiveSnapshot'> = {
    async receiveSnapshot() {
      return {
        position: here.bytes.length,
        async accept(position, bytes) {
          expect(position).toBe(here.bytes.length)
          here.bytes = new Uint8Array(Buffer.concat([here.bytes, bytes]))
        },
        async finish(sizeBytes) {
          expect(sizeBytes).toBe(here.bytes.length)
          await verify()
          here.finished = true
        },
        async adopt() {},
        async abandon() {},
      }
    },
  }
  return { here, storage: storage as RaftStorage }
}

function channels(middle?: Middle): readonly [Channel, Channel] {
  const [near, far] = streamPair(middle)
  const nobody = { frame() {}, closed() {} }
  return [channel(near, frameBytesMax, nobody), channel(far, frameBytesMax, nobody)]
}

async function talk(
  { timers }: Runtime,
  [near, far]: readonly [Channel, Channel],
  storage: RaftStorage,
  snapshot: StoredSnapshot,
  isWanted = true,
) {
  const [sent, came] = await Promise.allSettled([
    sendSnapshot(timers, near, snapshot, 3, 1_000),
    receiveSnapshot(timers, far, storage, () => isWanted, 1_000),
  ])
  return { sent, came }
}

describe('RF-7: a snapshot on its way', () => {
  it('arrives whole, and the receiver says so after it is checked', () =>
    inVirtualTime(async (_world, runtime) => {
      const { here, storage } = kept()
      const { sent, came } = await talk(runtime, channels(), storage, stored())
      expect(sent.status).toBe('fulfilled')
      expect(came).toMatchObject({ status: 'fulfilled', value: { offer: { term: 3, mark } } })
      expect(Buffer.compare(here.bytes, content)).toBe(0)
      expect(here.finished).toBe(true)
    }))

  it('is not given up while the receiver verifies a large file', () =>
    inVirtualTime(async (_world, runtime) => {
      const { storage } = kept(() => sleep(runtime.timers, 30_000))
      const { sent, came } = await talk(runtime, channels(), storage, stored())
      expect([sent.status, came.status]).toEqual(['fulfilled', 'fulfilled'])
    }))

  it('goes on where a broken link cut it off', () =>
    inVirtualTime(async (_world, runtime) => {
      const { here, storage } = kept()
      let frames = 0
      const interrupted = channels((direction, bytes, pass) => {
        if (direction === 'back' || ++frames <= 5) pass(bytes)
      })
      const first = await talk(runtime, interrupted, storage, stored())
      expect(first.sent.status).toBe('rejected')
      expect(first.came.status).toBe('rejected')
      const position = here.bytes.length
      expect(position).toBeGreaterThan(0)
      expect(position).toBeLessThan(content.length)
      const reads: number[] = []
      const second = await talk(runtime, channels(), storage, stored(reads))
      expect(second.sent.status).toBe('fulfilled')
      expect(Math.min(...reads)).toBe(position)
      expect(Buffer.compare(here.bytes, content)).toBe(0)
    }))

  it('is not sent to who has more already', () =>
    inVirtualTime(async (_world, runtime) => {
      const reads: number[] = []
      const { sent, came } = await talk(runtime, channels(), kept().storage, stored(reads), false)
      expect([sent.status, came.status]).toEqual(['fulfilled', 'fulfilled'])
      expect(reads).toEqual([])
    }))

  it('does not run ahead of the receiver by more than the window', () =>
    inVirtualTime(async (_world, runtime) => {
      let out = 0
      let peak = 0
      const watched = channels((direction, bytes, pass) => {
        // A piece there, an acknowledgement back.
        if (bytes.length > 1_000) out += direction === 'there' ? 1 : 0
        else if (direction === 'back') out = Math.max(0, out - 1)
        peak = Math.max(peak, out)
        pass(bytes)
      })
      await talk(runtime, watched, kept().storage, stored())
      expect(peak).toBeGreaterThan(1)
      expect(peak).toBeLessThanOrEqual(8)
    }))
})

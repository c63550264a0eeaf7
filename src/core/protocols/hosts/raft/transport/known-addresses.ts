/**
 * Where each member was last reached, kept over restarts. The configuration has the address with which a member was added,
 * so without this file, members that move one after the other would lose each other. It is only a hint: the handshake
 * checks who answers, and a damaged file is ignored.
 */

import type { Disk } from '../../../../runtime/disk.ts'
import type { MemberId } from '../../../raft/log/entry.ts'

export interface KnownAddresses {
  get(peer: MemberId): string | undefined
  /** `undefined` forgets the member. @throws if it could not be stored; it is known in this process all the same. */
  set(peer: MemberId, address: string | undefined): Promise<void>
  close(): Promise<void>
}

const fileName = 'addresses.json'

export async function knownAddresses(disk: Disk, folder: string): Promise<KnownAddresses> {
  const path = `${folder}/${fileName}`
  const addresses = new Map(
    (await disk.list(folder)).includes(fileName) ? await read(disk, path) : [],
  )
  let writing: Promise<unknown> = Promise.resolve()

  async function write(): Promise<void> {
    const file = await disk.open(`${path}.new`, 'create')
    try {
      await file.truncate(0)
      await file.writeAt(0, new TextEncoder().encode(JSON.stringify([...addresses])))
      await file.sync()
    } finally {
      await file.close()
    }
    await disk.rename(`${path}.new`, path)
    await disk.syncDirectory(folder)
  }

  return {
    get: (peer) => addresses.get(peer),
    async set(peer, address) {
      if (addresses.get(peer) === address) return
      if (address === undefined) addresses.delete(peer)
      else addresses.set(peer, address)
      const written = writing.then(write)
      writing = written.catch(() => {})
      await written
    },
    close: async () => void (await writing),
  }
}

async function read(disk: Disk, path: string): Promise<[MemberId, string][]> {
  const file = await disk.open(path, 'read')
  const bytes = await file
    .sizeBytes()
    .then((size) => file.readAt(0, size))
    .finally(() => file.close())
  try {
    const pairs: [MemberId, string][] = JSON.parse(new TextDecoder().decode(bytes))
    return pairs.filter(
      ([peer, address]) => typeof peer === 'string' && typeof address === 'string',
    )
  } catch {
    return []
  }
}

/**
 * The block store of one job: texts under names, each with a checksum, and encrypted if the node has secrets.
 */
import { ConfigurationError, UnavailableError } from '../../../core/errors/errors.ts'
import type { ObjectStorage, ObjectStore } from '../../../core/ports/data/object-store.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { crc32c } from '../../../core/protocols/hosts/wal/checksum.ts'
import type { Disk } from '../../../core/runtime/disk.ts'

export interface BlockStore {
  write(name: string, text: string): Promise<void>
  /** @throws {BlockLostError} */
  read(name: string): Promise<string>
  remove(isUnwanted: (name: string) => boolean): Promise<void>
}

export class BlockLostError extends UnavailableError {}

const localFolder = '.holdfast/shuffle'
/** A block is the CRC-32C of its text as eight hex digits, and then the text. */
const checksumLength = 8
const concurrentDeletesMax = 32
const encoder = new TextEncoder()
const decoder = new TextDecoder()

const checksumOf = (block: Uint8Array): string =>
  crc32c(block.subarray(checksumLength)).toString(16).padStart(checksumLength, '0')

/** @param machine where the job began. Without shared storage, only that machine may write. */
export function createBlockStore(
  { runtime: { disk, identity }, encryption }: HoldfastNode,
  shuffle: ObjectStorage | undefined,
  jobKey: string,
  machine: string = identity.machine,
): BlockStore {
  const folder = shuffle ? `holdfast/shuffle/${jobKey}` : jobKey
  const open = async () => shuffle?.objectStore() ?? createLocalStore(disk)
  return {
    async write(name, text) {
      if (shuffle === undefined && machine !== identity.machine) {
        throw new ConfigurationError(
          `the job runs on ${machine} and ${identity.machine} without shared storage; expected shuffle: files(folder) or s3(client, { bucket })`,
        )
      }
      const stored = encryption.encrypt(text, ['shuffle', jobKey, name])
      const block = encoder.encode(' '.repeat(checksumLength) + stored)
      encoder.encodeInto(checksumOf(block), block)
      await (await open()).create(`${folder}/${name}`, block)
    },
    async read(name) {
      const objects = await open()
      const block = (await objects.get(`${folder}/${name}`)) ?? new Uint8Array()
      const text = decoder.decode(block)
      if (text.startsWith(checksumOf(block)))
        return encryption.decrypt(text.slice(checksumLength), ['shuffle', jobKey, name])
      throw new BlockLostError(
        `${folder}/${name} in ${objects.location} is damaged or missing; results are kept for retainMs, and all processes need the same shuffle`,
      )
    },
    async remove(isUnwanted) {
      const objects = await open()
      const names: string[] = []
      const flush = () =>
        Promise.all(names.splice(0).map((name) => objects.delete(`${folder}/${name}`)))
      for await (const name of objects.list(folder)) {
        if (!isUnwanted(name)) continue
        names.push(name)
        if (names.length === concurrentDeletesMax) await flush()
      }
      await flush()
    },
  }
}

/**
 * Stores blocks as files in one folder. Writes need not be atomic, because no name is reused and no block is read before its
 * task has committed.
 */
function createLocalStore(disk: Disk): ObjectStore {
  const pathOf = (key: string): string => `${localFolder}/${key.replace('/', '.')}`
  return {
    location: localFolder,
    async create(key, bytes) {
      await disk.makeDirectory(localFolder)
      const file = await disk.open(pathOf(key), 'create')
      try {
        await file.writeAt(0, bytes)
        await Promise.all([file.sync(), disk.syncDirectory(localFolder)])
        return true
      } finally {
        await file.close()
      }
    },
    async get(key) {
      const status = await disk.stat(pathOf(key))
      if (status === undefined) return undefined
      const file = await disk.open(pathOf(key), 'read')
      return file.readAt(0, status.sizeBytes).finally(() => file.close())
    },
    async *list(folder) {
      for (const name of await disk.list(localFolder)) {
        if (name.startsWith(`${folder}.`)) yield name.slice(folder.length + 1)
      }
    },
    async delete(key) {
      if (await disk.remove(pathOf(key))) await disk.syncDirectory(localFolder)
    },
  }
}

/**
 * Batches reads by key. A long value is read again by itself, so that it neither delays nor fails the others.
 */
import {
  type BatcherOptions,
  createBatcher,
  splitOnRefusal,
} from '../../../core/primitives/calls/batcher.ts'

/** Responds in the order of the reads. A value that is longer than `bytesMax` may be returned as the empty string. */
export type ReadBatch<Read, Found> = (
  reads: readonly Read[],
  bytesMax: number,
) => Promise<readonly (Found | undefined)[]>

export const unlimited: number = 2 ** 31 - 1
const batchedBytesMax = 131_072

export function batchedReads<Read, Found extends { readonly value: string }>(
  limits: Pick<BatcherOptions<Read, Found>, 'sizeMax' | 'inFlightMax' | 'failuresMax' | 'defer'>,
  readBatch: ReadBatch<Read, Found>,
): (read: Read) => Promise<Found | undefined> {
  const readWhole = (reads: readonly Read[]) => readBatch(reads, unlimited)
  const sendAlone = async (read: Read) => (await readWhole([read]))[0]
  const readLong = createBatcher({ ...limits, sizeMax: 1, send: readWhole, sendAlone })
  const send = splitOnRefusal(async (reads: readonly Read[]) => {
    if (reads.length === 1) return readWhole(reads)
    return (await readBatch(reads, batchedBytesMax)).map((found, index) => {
      if (found?.value !== '') return found
      const long = readLong(reads[index] as Read)
      long.catch(() => {}) // its caller gets it when a split batch has ended
      return long
    })
  })
  return createBatcher<Read, Found | undefined>({ ...limits, send, sendAlone })
}

/**
 * Timelines, and the names of their WAL files. A promotion begins a timeline with a copy of the segment in which the previous one
 * ended, so each segment is whole in the file of the latest timeline that has reached it.
 */
import { Buffer } from 'node:buffer'
import { pieceBytes } from '../../../core/ports/data/backup-engine.ts'
import type { PostgresConnection } from '../client.ts'

/** A timeline from which the server's own descends. */
export interface Ancestor {
  /** Eight hexadecimal digits, as in the name of a file. */
  readonly timeline: string
  /** The byte at which its successor branched off. */
  readonly end: bigint
}

export const hex = (value: bigint): string => value.toString(16).toUpperCase().padStart(8, '0')

export function parseLsn(lsn: string): bigint {
  const [high, low] = lsn.split('/')
  return (BigInt(`0x${high}`) << 32n) + BigInt(`0x${low}`)
}

/** @returns no bytes if the file is missing. */
export async function readWalFile(
  { query }: PostgresConnection,
  file: string,
  offset: number,
  length: number,
): Promise<Buffer> {
  const [row] = await query<{ bytes: string | null }>(
    `select encode(pg_read_binary_file($1, $2, $3, true), 'base64') as bytes`,
    [`pg_wal/${file}`, offset, length],
  )
  return Buffer.from(row?.bytes ?? '', 'base64')
}

/** The first timeline has none. */
export const readHistory = async (
  connection: PostgresConnection,
  timeline: string,
): Promise<string> => String(await readWalFile(connection, `${timeline}.history`, 0, pieceBytes))

/** @returns the oldest first. */
export const parseHistory = (history: string): readonly Ancestor[] =>
  [...history.matchAll(/^(\d+)\t(\w+\/\w+)/gm)].map(([, timeline = '', lsn = '']) => ({
    timeline: hex(BigInt(timeline)),
    end: parseLsn(lsn),
  }))

/** Whether the server has replayed this timeline up to the byte before it left it. */
export const descendsFrom = (
  ancestors: readonly Ancestor[],
  timeline: string,
  byte: bigint,
): boolean => ancestors.some((ancestor) => ancestor.timeline === timeline && byte <= ancestor.end)

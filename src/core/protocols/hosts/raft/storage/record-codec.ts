/**
 * The format of log records, version 1. A `write` comes from the protocol. A `reset` marks that a received snapshot replaced
 * the log. An `opening` starts a segment, and repeats the vote and other state so that earlier segments can be deleted.
 */

import {
  type ByteReader,
  type ByteWriter,
  byteReader,
  byteWriter,
} from '../../../raft/log/bytes.ts'
import type { Entry, MemberId } from '../../../raft/log/entry.ts'
import { readEntries, readId, writeEntries, writeId } from '../../../raft/log/entry-codec.ts'
import type { RaftWrite } from '../../../raft/types.ts'

export type StoredRecord = OpeningRecord | WriteRecord | ResetRecord

export interface OpeningRecord {
  readonly kind: 'opening'
  readonly term: number
  readonly vote: MemberId | undefined
  readonly commit: number
  readonly lastIndex: number
  readonly lastTerm: number
}

export interface WriteRecord
  extends Pick<RaftWrite, 'term' | 'vote' | 'commit' | 'keepUntil' | 'entries'> {
  readonly kind: 'write'
}

export interface ResetRecord {
  readonly kind: 'reset'
  readonly index: number
  readonly term: number
}

const version = 1
const kinds = ['opening', 'write', 'reset'] as const
/** Bounds a record, so that recovery reads in small steps. */
const recordBytesMax = 4_194_304

/** Splits a large write into several records. Any prefix of them is a valid write. */
export function encodeWrite(write: RaftWrite): Uint8Array[] {
  const records: Uint8Array[] = []
  let { keepUntil } = write
  let run: Entry[] = []
  let size = 0
  const flush = (): void => {
    records.push(encodeRecord({ ...write, kind: 'write', keepUntil, entries: run }, size))
    keepUntil += run.length
    run = []
    size = 0
  }
  for (const entry of write.entries) {
    run.push(entry)
    size += 16 + (entry.kind === 'command' ? entry.data.length : 0)
    if (size >= recordBytesMax) flush()
  }
  if (run.length > 0 || records.length === 0) flush()
  return records
}

export function encodeRecord(record: StoredRecord, sizeHint = 0): Uint8Array {
  const writer = byteWriter(sizeHint + 128)
  writer.byte(version)
  writer.byte(kinds.indexOf(record.kind))
  switch (record.kind) {
    case 'opening':
      writeHardState(writer, record)
      writer.number(record.lastIndex)
      writer.number(record.lastTerm)
      break
    case 'write':
      writeHardState(writer, record)
      writer.number(record.keepUntil)
      writeEntries(writer, record.entries)
      break
    case 'reset':
      writer.number(record.index)
      writer.number(record.term)
      break
  }
  return writer.take()
}

/** @throws {CorruptDataError} @throws {FormatTooNewError} */
export function decodeRecord(bytes: Uint8Array): StoredRecord {
  const reader = byteReader(bytes)
  reader.version('a record of the log', version)
  const record = readRecord(reader)
  reader.end('a record of the log')
  return record
}

function readRecord(reader: ByteReader): StoredRecord {
  const kind = kinds[reader.byte('the kind of a record')]
  switch (kind) {
    case 'opening': {
      const hardState = readHardState(reader)
      const lastIndex = reader.number('the last index')
      return { kind, ...hardState, lastIndex, lastTerm: reader.number('the last term') }
    }
    case 'write': {
      const hardState = readHardState(reader)
      const keepUntil = reader.number('where the log is cut')
      return { kind, ...hardState, keepUntil, entries: readEntries(reader) }
    }
    case 'reset':
      return { kind, index: reader.number('an index'), term: reader.number('a term') }
    default:
      throw reader.corrupt('this is no kind of record')
  }
}

type HardState = Pick<OpeningRecord, 'term' | 'vote' | 'commit'>

function writeHardState(writer: ByteWriter, { term, vote, commit }: HardState): void {
  writer.number(term)
  writer.byte(vote === undefined ? 0 : 1)
  if (vote !== undefined) writeId(writer, vote)
  writer.number(commit)
}

function readHardState(reader: ByteReader): HardState {
  const term = reader.number('a term')
  const voted = reader.byte('whether there is a vote')
  if (voted > 1) throw reader.corrupt(`${voted} is neither yes nor no`)
  const vote = voted === 1 ? readId(reader) : undefined
  return { term, vote, commit: reader.number('the commit index') }
}

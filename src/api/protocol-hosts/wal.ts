export { crc32c } from '../../core/protocols/hosts/wal/checksum.ts'
export { openLog } from '../../core/protocols/hosts/wal/log.ts'
export type {
  LogOptions,
  ReplayedRecord,
  WriteAheadLog,
} from '../../core/protocols/hosts/wal/types.ts'

export {
  crc32c,
  type LogOptions,
  openLog,
  type ReplayedRecord,
  type WriteAheadLog,
} from '../../../../protocol-hosts/wal/index.ts'

export { crc32c } from './checksum.ts'
export { openLog } from './log.ts'
export type { LogOptions, ReplayedRecord, WriteAheadLog } from './types.ts'

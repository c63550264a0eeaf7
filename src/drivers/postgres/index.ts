export type { PgPool, PostgresClient, PostgresJs } from './client.ts'
export { type LogicalDecodingOptions, logicalDecoding } from './decoding/logical-decoding.ts'
export { type PostgresOptions, postgres } from './driver.ts'

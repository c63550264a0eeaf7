export type { PgPool, PostgresClient, PostgresJs } from '../../drivers/postgres/client.ts'
export {
  type LogicalDecodingOptions,
  logicalDecoding,
} from '../../drivers/postgres/decoding/logical-decoding.ts'
export { type PostgresOptions, postgres } from '../../drivers/postgres/driver.ts'

export type { S3Client } from '../../drivers/s3/client.ts'
export { type S3Options, s3 } from '../../drivers/s3/driver.ts'
export {
  type FencedObject,
  type FencedObjectOptions,
  fencedObject,
} from '../../drivers/s3/fenced-object.ts'

export type { S3Client } from './client.ts'
export { type S3Options, s3 } from './driver.ts'
export { type FencedObject, type FencedObjectOptions, fencedObject } from './fenced-object.ts'

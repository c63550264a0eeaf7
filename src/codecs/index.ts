export type { AsJson, Codec } from '../ports/values/codec.ts'
export { lossless } from './lossless.ts'

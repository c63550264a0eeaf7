export type { ByteCodec } from '../ports/values/byte-codec.ts'
export type { AsJson, Codec } from '../ports/values/codec.ts'
export { plainText, rawBytes } from './bytes.ts'
export { lossless } from './lossless.ts'

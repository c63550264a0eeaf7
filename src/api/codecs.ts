export type { ByteCodec } from '../core/values/byte-codec.ts'
export type { AsJson, AsStored, Codec } from '../core/values/codec.ts'
export { plainText, rawBytes } from '../core/values/codecs/bytes.ts'
export { lossless } from '../core/values/codecs/lossless.ts'

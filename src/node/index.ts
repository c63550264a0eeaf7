export type { Tls } from '../core/runtime/tls/credentials.ts'
export { reencrypt } from './encryption/rotation/reencrypt.ts'
export type {
  ReencryptOptions,
  RotatedKind,
  RotationReport,
} from './encryption/rotation/types.ts'
export { holdfast } from './holdfast.ts'
export type { HoldfastOptions } from './options.ts'

export type { Tls } from '../runtime/tls/credentials.ts'
export { holdfast } from './holdfast.ts'
export type { HoldfastOptions } from './options.ts'

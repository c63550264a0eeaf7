export { type Seal, type SealOptions, seal } from '../../../restored/seal/seal.ts'
export { SealError, type SealRefusal } from '../../../restored/seal/seal-error.ts'

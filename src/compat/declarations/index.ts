/**
 * `holdfast` for TypeScript with the custom condition `holdfast-0.1`: the types of 0.1 replace those of the same name.
 */
// biome-ignore lint/performance/noReExportAll: only the declarations of this file are used
export * from '../../index.ts'
export type { OptionsOf01 as HoldfastOptions, PortDrivers, Stores } from '../node/types.ts'

/**
 * The model names. They have their own module so that the command table does not load the checkers.
 */
export const modelNames = [
  'register',
  'cas-register',
  'multi-register',
  'key-value',
  'queue',
  'stack',
  'set',
  'counter',
  'mutex',
  'fenced-lock',
  'list-append',
  'rw-register',
] as const

export type ModelName = (typeof modelNames)[number]

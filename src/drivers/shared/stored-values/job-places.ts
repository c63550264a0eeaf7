/**
 * The place to which the encryption of a job's input is bound. It must match the one that `src/features/jobs` uses, where the input of
 * a debounced job is bound to no id.
 */
export const inputPlace = (name: string, id: string, meta: string): readonly string[] => [
  'job',
  name,
  JSON.parse(meta).isDebounced ? '' : id,
  'input',
]

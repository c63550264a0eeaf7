/**
 * Defaults for options that earlier releases required. The exported types of the options still have these properties,
 * because released programs may read them. Functions take `Partial<Options>` or `Optional<Options, Name>`.
 */

export type Optional<Options, Name extends keyof Options> = Omit<Options, Name> &
  Partial<Pick<Options, Name>>

/** Fills in one option. A value that is not an object is returned as it is, for validation to name. */
export function withDefault<Options extends object, Name extends keyof Options>(
  options: Options | undefined,
  name: Name,
  value: NonNullable<Options[Name]>,
): Options & Required<Pick<Options, Name>> {
  const isObject = typeof options === 'object' && options !== null && !Array.isArray(options)
  const isMissing = options === undefined || (isObject && options[name] === undefined)
  return (isMissing ? { ...options, [name]: value } : options) as never
}

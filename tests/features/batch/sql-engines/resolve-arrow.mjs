/** A hook of Node's loader. The modules in `dist` would not find the Apache Arrow of this folder. */
export const resolve = (specifier, context, next) =>
  next(
    specifier,
    specifier === 'apache-arrow' ? { ...context, parentURL: import.meta.url } : context,
  )

/**
 * Finds what `JSON.stringify` loses without an error: a `Map` or `Set` becomes `{}`, and `NaN` becomes `null`.
 */

export interface JsonLoss {
  /** `items[0].tags`; empty for the value itself. */
  readonly path: string
  /** `a Map`, `NaN`. */
  readonly what: string
  readonly becomes: '{}' | 'null'
}

/**
 * @param text `JSON.stringify(value)`. Its success shows that the value has no cycle.
 * @param allowsEmpty accepts empty collections, which lose only their type.
 */
export function findJsonLoss(
  value: unknown,
  text: string,
  allowsEmpty: boolean = false,
): JsonLoss | undefined {
  return text.includes('{}') || text.includes('null') ? findLoss(value, allowsEmpty) : undefined
}

function findLoss(value: unknown, allowsEmpty: boolean): JsonLoss | undefined {
  if (typeof value === 'number') {
    return Number.isFinite(value) ? undefined : { path: '', what: `${value}`, becomes: 'null' }
  }
  if (typeof value !== 'object' || value === null) return undefined
  const { toJSON } = value as { readonly toJSON?: unknown }
  if (typeof toJSON === 'function') {
    const isInvalid = kindOf(value) === 'Date' && Number.isNaN(Number(value))
    return isInvalid ? { path: '', what: 'an invalid Date', becomes: 'null' } : undefined
  }
  if (Array.isArray(value)) {
    for (let index = 0; index < value.length; index += 1) {
      const loss = findLoss(value[index], allowsEmpty)
      if (loss !== undefined) return prependPath(`[${index}]`, loss)
    }
    return undefined
  }
  const keys = Object.keys(value)
  for (const key of keys) {
    const loss = findLoss((value as Record<string, unknown>)[key], allowsEmpty)
    if (loss !== undefined) return prependPath(key.slice(0, 60), loss)
  }
  const kind = keys.length === 0 ? kindOf(value) : 'Object'
  if (kind === 'Object' || /^(Number|String|Boolean)$/.test(kind)) return undefined
  const { size, byteLength } = value as { readonly size?: unknown; readonly byteLength?: unknown }
  if (allowsEmpty && (size ?? byteLength) === 0) return undefined
  return { path: '', what: `${/^[AEIO]/.test(kind) ? 'an' : 'a'} ${kind}`, becomes: '{}' }
}

/** Not `instanceof`: values also come from other realms, such as Jest's. */
function kindOf(value: object): string {
  return Object.prototype.toString.call(value).slice(8, -1)
}

function prependPath(step: string, loss: JsonLoss): JsonLoss {
  const dot = loss.path === '' || loss.path.startsWith('[') ? '' : '.'
  return { ...loss, path: step + dot + loss.path }
}

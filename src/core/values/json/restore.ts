/**
 * Applies annotations to parsed JSON. Both may come from the network, so only own members are replaced, and only known kinds
 * are built.
 */
import { depthMax, nestingError } from '../nesting.ts'
import { type Annotation, annotationOfMember, isContent } from './annotations.ts'
import { kinds } from './kinds.ts'

/**
 * @param json fresh from `JSON.parse`. It is changed in place.
 * @throws if the annotations do not fit.
 */
export function restore(json: unknown, types: string | undefined): unknown {
  if (types === undefined) return json
  let annotation: Annotation
  try {
    annotation = JSON.parse(types)
  } catch {
    throw new TypeError('the annotations are not JSON') // the cause would quote them
  }
  return apply(json, annotation, 0)
}

function apply(
  json: unknown,
  annotation: Annotation | undefined,
  depth: number,
  isShared = false,
): unknown {
  if (!annotation) return json
  // The content of a kind takes one more step than its level.
  if (depth > 2 * depthMax + 2) throw nestingError('the value')
  if (isContent(annotation)) {
    // Under a wildcard, a short text could build a large value many times.
    if (isShared) throw new TypeError('an annotation gives one content to many members')
    const [name, content, inner] = annotation
    return builderOf(name, 'fromContent')(apply(content, inner, depth + 1) as never)
  }
  if (json === null) return json
  if (typeof annotation === 'string') return builderOf(annotation, 'fromJson')(json as never)
  if (typeof json !== 'object') return json
  const holder = json as Record<string | number, unknown>
  // The keys come from the value, so each is its own, and even an assignment to `__proto__` reaches no setter.
  for (const key of Array.isArray(json) ? json.keys() : Object.keys(json)) {
    const inner = annotationOfMember(annotation, key)
    if (inner === undefined) continue
    holder[key] = apply(holder[key], inner, depth + 1, isShared || inner === annotation['*'])
  }
  return json
}

function builderOf(name: string, way: 'fromJson' | 'fromContent'): (from: never) => unknown {
  const build = kinds.get(name)?.[way]
  if (build !== undefined) return build
  throw new TypeError('an annotation names a kind of value that this release does not know')
}

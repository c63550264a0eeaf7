/**
 * Annotations say which parts of a JSON value stand for something else. They are a stored format, and a tree that follows the
 * value:
 *
 * | annotation | meaning |
 * | --- | --- |
 * | `"Date"` | The JSON in this place gives a value of this kind. `null` and an absent member stay as they are. |
 * | `["Map", content, annotation?]` | JSON has dropped the content, so it is here, with an annotation of its own. |
 * | `{ ".at": annotation }` | For the member `at`, or an element by its index. `0` is no annotation. |
 * | `{ "*": annotation }` | For every member that is not listed, so that a thousand rows need no more than one. |
 */

export type Annotation = string | Content | Members
export type Content = readonly [kind: string, content?: unknown, annotation?: Annotation]
export interface Members {
  [selector: string]: Annotation | 0 | undefined
}

export const isContent = (annotation: unknown): annotation is Content => Array.isArray(annotation)

/** Whether the JSON of an annotation holds a part of the value, and not only names of kinds. */
export const hasContent = (types: string): boolean => /(?:^|":)\["/.test(types)

const isMembers = (annotation: unknown): annotation is Members =>
  typeof annotation === 'object' && !isContent(annotation)

export function annotationOfMember(
  members: Members | undefined,
  key: string | number,
): Annotation | undefined {
  return (members?.[`.${key}`] ?? members?.['*']) || undefined
}

/** An equivalent of `listed` with a wildcard, if that lists fewer members. */
export function withWildcard(listed: Members, json: object): Members {
  const annotations = Object.values(listed)
  let common: Annotation | undefined
  for (const annotation of annotations) common = merge(common, annotation)
  if (common === undefined) return listed
  const shared: Members = { '*': common }
  let exceptions = 0
  for (const [key, member] of Object.entries(json)) {
    const own = annotationOfMember(listed, key)
    if (haveSameEffect(common, own, member)) continue
    exceptions += 1
    if (exceptions >= annotations.length) return listed
    shared[`.${key}`] = own ?? 0
  }
  return shared
}

/** A candidate that may fit both. It changes `common`, which shares no object with `other`. */
function merge(common: Annotation | undefined, other: Members[string]): Annotation | undefined {
  if (!other || isContent(other)) return common
  if (typeof other === 'string') return common ?? other
  if (common !== undefined && !isMembers(common)) return common
  let members = common
  for (const selector of '*' in other ? ['*'] : Object.keys(other)) {
    const merged = merge(members?.[selector] || undefined, other[selector])
    if (merged === undefined) continue
    members ??= {}
    members[selector] = merged
  }
  return members
}

function haveSameEffect(
  one: Annotation | undefined,
  other: Annotation | undefined,
  json: unknown,
): boolean {
  if (one === other) return true
  if (isContent(one) || isContent(other)) return false
  if (json === null || json === undefined) return true
  if (typeof one === 'string' || typeof other === 'string') return false
  if (typeof json !== 'object') return true
  return Object.keys(json).every((key) =>
    haveSameEffect(
      annotationOfMember(one, key),
      annotationOfMember(other, key),
      Reflect.get(json, key),
    ),
  )
}

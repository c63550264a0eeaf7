/**
 * The route table: an exact path wins, then the longest prefix. A lookup costs the same however many routes there are.
 */
import { InvalidArgumentError } from '../../../core/errors/errors.ts'

/** `/images/*` takes `/images` and all below it. @throws {InvalidArgumentError} a path comes twice. */
export function routeTable<Value>(
  routes: Iterable<readonly [path: string, value: Value]>,
): (path: string) => Value | undefined {
  const exact = new Map<string, Value>()
  const prefixes = new Map<string, Value>()
  let longest = 0
  for (const [path, value] of routes) {
    const [table, key] = path.endsWith('/*') ? [prefixes, path.slice(0, -2)] : [exact, path]
    if (table.has(key)) {
      throw new InvalidArgumentError(`two routes have the path "${path}"; expected one`)
    }
    table.set(key, value)
    longest = Math.max(longest, key.length)
  }
  return (path) => {
    let match = exact.get(path) ?? prefixes.get(path)
    for (let end = longest + 1; match === undefined && end > 0;) {
      end = path.lastIndexOf('/', end - 1)
      match = prefixes.get(path.slice(0, end))
    }
    return match
  }
}

/**
 * The path as the most lenient endpoint would read it, so that `//l%6fgin` cannot go round the limit of `/login`.
 * @returns `undefined` if it has a dot segment in any spelling, which could lead out of its route.
 */
export function pathOf(target: string): string | undefined {
  const query = target.indexOf('?')
  const sent = query < 0 ? target : target.slice(0, query)
  if (!/[%\\]|\/[./]/.test(sent)) return sent
  const path = sent
    .replace(/%([0-7][\da-f])/gi, (_, hex: string) => String.fromCharCode(Number.parseInt(hex, 16)))
    .replace(/[/\\]+/g, '/')
  return /\/\.\.?(?:[/;?#]|$)/.test(path) || path.includes('\0') ? undefined : path
}

/** Express serves `/LOGIN` and `/login/` as `/login`, and Tomcat does so with `/login;a`. */
export function loosePath(path: string): string {
  const segments = path
    .toLowerCase()
    .replace(/;[^/]*/g, '')
    .split('/')
  return `/${segments.filter((segment) => segment !== '').join('/')}`
}

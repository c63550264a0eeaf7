/** The functions of the engines and their usual extensions that give a new value at each call. */
import type { Call } from './syntax/tree.ts'
import { descendants, type SyntaxNode } from './syntax/walk.ts'

const names =
  /^(rand|random(_normal|_bytes)?|gen_random_(uuid|bytes)|gen_salt|uuid(_short|_?v[47]|_generate_v(1|1mc|4|7))?|array_(sample|shuffle)|nextval)$/

export const isVolatile = (node: SyntaxNode): boolean =>
  node.kind === 'call' && names.test(node.name)

export const hasVolatile = (nodes: readonly (SyntaxNode | undefined)[]): boolean =>
  nodes.some((node) => node && descendants(node).some(isVolatile))

const clocks =
  /^(now|(current|utc)_(date|time|timestamp)|(transaction|statement|unix)_timestamp|localtime(stamp)?|cur(date|time))$/

/** Whether it gives the time, which is the same throughout a statement of one database. */
export const isClock = (node: SyntaxNode): node is Call =>
  node.kind === 'call' &&
  clocks.test(node.name) &&
  node.arguments.every(({ expression }) => expression.kind === 'literal')

/**
 * No file of the library imports itself through others, not even for a type. Finds the strongly connected components of the
 * import graph by Tarjan's algorithm.
 */
import { finish, importsOf, sourceFiles } from '../sources.mjs'

const files = sourceFiles('src', 'tests/scenarios')
const importsBy = new Map(files.map((path) => [path, importsOf(path).map(({ target }) => target)]))
const order = new Map()
const stack = []
const cycles = []

/** @returns the earliest file on the stack that this one reaches. */
function visit(path) {
  const own = order.size
  order.set(path, own)
  stack.push(path)
  let earliest = own
  for (const target of importsBy.get(path).filter((one) => importsBy.has(one))) {
    if (!order.has(target)) earliest = Math.min(earliest, visit(target))
    else if (stack.includes(target)) earliest = Math.min(earliest, order.get(target))
  }
  const component = earliest === own ? stack.splice(stack.indexOf(path)) : []
  if (component.length > 1) cycles.push(component)
  return earliest
}

for (const path of files) if (!order.has(path)) visit(path)
finish(
  'import cycles',
  cycles.map(
    (paths) => `${paths.join(' ')}: these import each other; move what they share to its own file`,
  ),
)

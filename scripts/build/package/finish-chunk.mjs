/**
 * Edits a chunk for two of its readers: the user's bundler and `commonjs-loader.cjs`. An edit is `[start, end, text]`.
 *
 * `sideEffects: false` lets a bundler drop whole files only. Within a chunk it keeps every statement that might have an
 * effect, such as a call or a template string, and all that it refers to. So top-level constants are marked as pure.
 */
import { parseSync } from 'rolldown/utils'

const pure = '/* @__PURE__ */'

function isEvidentlyPure(node) {
  switch (node.type) {
    case 'ArrayExpression':
      return node.elements.every((element) => element === null || isEvidentlyPure(element))
    case 'ObjectExpression':
      return node.properties.every(
        ({ computed, value }) => computed === false && isEvidentlyPure(value),
      )
    case 'TemplateLiteral':
      return node.expressions.length === 0
    default:
      return /^(Literal|Identifier|(Arrow)?FunctionExpression)$/.test(node.type)
  }
}

function markAsPure({ id, init }, code) {
  if (init === null || isEvidentlyPure(init)) return []
  const text = code.slice(init.start, init.end)
  // An anonymous class takes the name of its variable, which a wrapper would hide.
  if (init.type === 'ClassExpression' && init.id === null && !text.includes('__name(this'))
    return []
  if (init.type === 'AwaitExpression' || id.type !== 'Identifier') return []
  return [[init.start, init.end, `${pure} (() => (${text}))()`]]
}

/**
 * Rolldown restores the name of a function that it has renamed with `__name(load$1, "load")` at the top of the chunk. That
 * statement and the function's declaration become one pure constant there, because the declaration was hoisted.
 */
function mergeNaming({ expression, start, end }, body, code) {
  const [{ name }, { raw }] = expression.arguments
  const declaration = body.find(
    ({ type, id }) => type === 'FunctionDeclaration' && id.name === name,
  )
  const named = `__name(${code.slice(declaration.start, declaration.end)}, ${raw})`
  return [
    [start, end, `const ${name} = ${pure} ${named};`],
    [declaration.start, declaration.end, ''],
  ]
}

function treeShakingEdits({ body }, code) {
  return body.flatMap((statement) => {
    if (statement.expression?.callee?.name === '__name') return mergeNaming(statement, body, code)
    return statement.declarations?.flatMap((declarator) => markAsPure(declarator, code)) ?? []
  })
}

/** The loader replaces these expressions without parsing, so a string must not seem to contain one. */
const replacedByLoader = /i(?=mport\(|mport\.meta\.url|nstanceof [A-Z])/g

function isInString(node, position) {
  if (node.type === 'Literal' || node.type === 'TemplateElement') return true
  const child = Object.values(node)
    .flat()
    .find((one) => one?.start <= position && position < one.end)
  return child !== undefined && isInString(child, position)
}

const stringEdits = (program, code) =>
  [...code.matchAll(replacedByLoader)]
    .filter(({ index }) => isInString(program, index))
    .map(({ index }) => [index, index + 1, '\\x69'])

function applyEdits(code, edits) {
  let result = ''
  let position = 0
  for (const [start, end, text] of edits.sort(
    (one, other) => one[0] - other[0] || one[1] - other[1],
  )) {
    result += code.slice(position, start) + text
    position = end
  }
  return result + code.slice(position)
}

export function finishChunk(fileName, code) {
  const { program } = parseSync(fileName, code)
  const escapes = stringEdits(program, code)
  if (escapes.length > 0) return finishChunk(fileName, applyEdits(code, escapes))
  return applyEdits(code, treeShakingEdits(program, code))
}

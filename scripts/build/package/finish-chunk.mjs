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
 * Rolldown restores the name of a function that it has renamed with the statement `__name(load$1, "load")`. Both become
 * one pure constant, which moves to the top of its module because the declaration was hoisted.
 */
function mergeNaming(declaration, next, code) {
  if (next?.expression?.callee?.name !== '__name') return []
  const { id, start, end } = declaration
  const top = code.indexOf('\n', code.lastIndexOf('//#region ', start)) + 1
  const named = `__name(${code.slice(start, end)}, ${next.expression.arguments[1].raw})`
  return [
    [top, top, `const ${id.name} = ${pure} ${named};\n`],
    [start, next.end, ''],
  ]
}

function treeShakingEdits({ body }, code) {
  return body.flatMap((statement, index) => {
    if (statement.type === 'FunctionDeclaration')
      return mergeNaming(statement, body[index + 1], code)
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

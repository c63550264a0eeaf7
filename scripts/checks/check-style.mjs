/**
 * The rules of style that a machine can see: size of files and functions, real time and chance outside
 * the runtime, purity of protocols and checkers, types given up, things left for later. Each message
 * names what to do instead.
 */
import ts from 'typescript'
import {
  driversInWorlds,
  isPure,
  longFunctions,
  machineFiles,
  machineFolders,
  pageFolders,
} from '../layers.mjs'
import { codeFiles, finish, isTest, parse, read, sourceFiles } from '../sources.mjs'

/** A longer file probably has two jobs. It only warns, because a hard limit invites compressed code. */
const longFileLines = 400
/** A function's own lines: those of functions inside it count for themselves. */
const functionLinesMax = 80
/** A factory of closures, all lines: past this it holds more than one idea. */
const factoryLinesMax = 230

/** Whether a source may use real time and randomness. */
function meetsTheMachine(path) {
  const [, driver] = /^src\/drivers\/([^/]+)/.exec(path) ?? []
  return (
    machineFiles.includes(path) ||
    [...machineFolders, ...pageFolders].some((folder) => path.startsWith(folder)) ||
    (driver !== undefined && !driversInWorlds.includes(driver))
  )
}
/** Scenarios and tests in virtual time follow the rule of the source that they test. */
function needsRuntime(path) {
  if (isTest(path) && !/(?<!\.live|\.long)\.test\.ts$/.test(path)) return false
  if (path.startsWith('examples/')) return false
  return !meetsTheMachine(isTest(path) ? path.replace(/^tests/, 'src') : path)
}

const realTime = [
  [/\bDate\.now\(|\bnew Date\(\)|\bTemporal\.Now\.(?!timeZoneId)/, 'runtime.clock'],
  [/\bset(Timeout|Interval|Immediate)\(|AbortSignal\.timeout\(/, 'runtime.timers or sleep()'],
  [/\bMath\.random\(|\bcrypto\.(random|getRandom)/, 'runtime.random'],
  [/\bperformance\.now\(/, 'runtime.clock.monotonicMs()'],
]
const everywhere = [
  [/: any\b(?! \?)|<any>|\bas any\b|\bany\[\]/, 'a type; `unknown` where nothing is known'],
  [/@ts-(ignore|expect-error|nocheck)/, 'a type that holds'],
  [/\b(TODO|FIXME|XXX|HACK)\b/, 'the work itself, or an issue'],
  [/\.(only)\(/, 'a run of the whole suite'],
]

const errorAsText = [
  /\bString\((error|cause|thrown)\)|instanceof Error \? \w+\.message/,
  'errorText() or errorMessage(), which cannot throw and hide credentials',
]

const isFunction = (node) => ts.isFunctionLike(node) && node.body !== undefined

const isComment = (line) => /^\s*(\/\/|\*|\/\*)/.test(line)

function lineProblems(path) {
  const rules = [...everywhere]
  if (needsRuntime(path)) rules.push(...realTime)
  if (path.startsWith('src/')) rules.push(errorAsText)
  if (/^src\/(?!core\/runtime\/)/.test(path)) rules.push([/AbortSignal\.any\(/, 'anySignal()'])
  if (isPure(path)) {
    rules.push([/\basync\b|\bawait\b|new Promise/, 'a pure, synchronous function'])
  }
  return read(path)
    .split('\n')
    .flatMap((line, index) =>
      isComment(line)
        ? []
        : rules
            .filter(([pattern]) => pattern.test(line))
            .map(([, instead]) => `${path}:${index + 1}: use ${instead}\n    ${line.trim()}`),
    )
}

function warnIfLong(path) {
  const lines = read(path).trimEnd().split('\n').length
  if (lines <= longFileLines) return
  console.warn(`${path}: warning: ${lines} lines; split by idea if it has more than one job`)
}

function sizeProblems(path) {
  const problems = []
  const file = parse(path)
  const lineAt = (position) => file.getLineAndCharacterOfPosition(position).line + 1
  const linesOf = (node) => lineAt(node.end) - lineAt(node.getStart()) + 1
  const nestedLines = (node) => {
    let lines = 0
    ts.forEachChild(node, (child) => {
      lines += isFunction(child) && linesOf(child) > 1 ? linesOf(child) : nestedLines(child)
    })
    return lines
  }
  const visit = (node) => {
    if (isFunction(node) && !isTest(path)) {
      const whole = linesOf(node)
      const own = whole - nestedLines(node)
      const where = `${path}:${lineAt(node.getStart())}`
      const known = longFunctions[path] ?? 0
      if (own > Math.max(functionLinesMax, known)) {
        problems.push(`${where}: ${own} own lines; at most ${functionLinesMax} in a function`)
      }
      if (whole > Math.max(factoryLinesMax, known)) {
        problems.push(`${where}: ${whole} lines; split by idea, at most ${factoryLinesMax}`)
      }
    }
    ts.forEachChild(node, visit)
  }
  visit(file)
  return problems
}

function withoutConstAssertion(node) {
  const isConst = ts.isAsExpression(node) && ts.isConstTypeReference(node.type)
  return isConst || ts.isParenthesizedExpression(node)
    ? withoutConstAssertion(node.expression)
    : node
}

/** Spreading a literal only changes the layout, and hides excess properties from the compiler. */
function isLayoutSpread(node, text) {
  if (ts.isSpreadAssignment(node) || ts.isJsxSpreadAttribute(node)) {
    return ts.isObjectLiteralExpression(withoutConstAssertion(node.expression))
  }
  return (
    ts.isSpreadElement(node) &&
    ts.isArrayLiteralExpression(withoutConstAssertion(node.expression)) &&
    // A group of elements may share a comment.
    !text.startsWith(', //', node.end)
  )
}

function spreadProblems(path) {
  if (!/\.\.\.[(\s]*[{[]/.test(read(path))) return []
  const file = parse(path)
  const problems = []
  const visit = (node) => {
    if (isLayoutSpread(node, file.text)) {
      const { line } = file.getLineAndCharacterOfPosition(node.getStart())
      problems.push(`${path}:${line + 1}: use plain properties or elements, not a spread literal`)
    }
    ts.forEachChild(node, visit)
  }
  visit(file)
  return problems
}

/** Tests are not type-checked, and a test that drops the promise of a property passes whatever the property finds. */
function propertyProblems(path) {
  if (!read(path).includes("from 'fast-check'")) return []
  const file = parse(path)
  const problems = []
  const callsTo = (pattern, node) =>
    ts.isCallExpression(node) && pattern.test(node.expression.getText())
  const visit = (node) => {
    const isRun = callsTo(/^(fc\s*\.)?(assert|sample)$/, node)
    if (isRun && !ts.isAwaitExpression(node.parent) && !callsTo(/^expect$/, node.parent)) {
      const { line } = file.getLineAndCharacterOfPosition(node.getStart())
      problems.push(`${path}:${line + 1}: await this call of fast-check`)
    }
    ts.forEachChild(node, visit)
  }
  visit(file)
  return problems
}

function openingProblems(path) {
  if (/^src\/api\/|\/index\.tsx?$/.test(path)) return []
  return /^(#!.*\n)?\/\*\*/.test(read(path))
    ? []
    : [`${path}: open the file with its intuition in a comment`]
}

const sources = sourceFiles('src', 'examples', 'tests')
const production = sources.filter((path) => path.startsWith('src/'))

for (const path of sources) warnIfLong(path)
finish('style', [
  ...sources.flatMap(lineProblems),
  ...sources.flatMap(sizeProblems),
  ...codeFiles('src', 'examples', 'tests', 'scripts', 'bench').flatMap(spreadProblems),
  ...sources.flatMap(propertyProblems),
  ...production.flatMap(openingProblems),
])

/**
 * The style check of what users read: the docs, the doc comments of the public API, and messages. It names the standard term for
 * each private one, and demands a doc comment for every exported value and an example for every feature function.
 *
 *   node scripts/checks/check-wording.mjs [PATH…]    needs the build; with paths it reports only below them
 */
import { execFileSync } from 'node:child_process'
import { existsSync } from 'node:fs'
import { join, relative } from 'node:path'
import process from 'node:process'
import ts from 'typescript'
import { privateTerms } from '../docs/vocabulary.mjs'
import { finish, isTest, parse, read, root, sourceFiles } from '../sources.mjs'
import { isLowLevel, publicApi } from './public-api.mjs'

const asked = process.argv.splice(2) // removed, because `sourceFiles` would take them for files
const isAsked = (path) => asked.length === 0 || asked.some((start) => path.startsWith(start))

function pageProblems() {
  const list = ['ls-files', '--cached', '--others', '--exclude-standard', '*.md']
  const pages = execFileSync('git', list, { cwd: root, encoding: 'utf8' }).split('\n')
  return pages
    .filter((path) => path !== '' && existsSync(join(root, path)))
    .filter((path) => isAsked(path) && !path.startsWith('tests/'))
    .flatMap((path) =>
      read(path)
        .split('\n')
        .flatMap((line, index) =>
          privateTerms(line).map((term) => `${path}:${index + 1}: ${term}`),
        ),
    )
}

function messageProblems(path) {
  const file = parse(path)
  const problems = []
  const visit = (node) => {
    const isText =
      ts.isStringLiteralLike(node) || ts.isTemplateLiteralToken(node) || ts.isJsxText(node)
    // Lua and the comments inside SQL are not shown, and what is released must not change.
    const text =
      isText && !/\bredis\.call\(|^\s*local /m.test(node.text)
        ? node.text.replace(/--\s.*/g, '')
        : ''
    for (const term of /\w \w/.test(text) ? privateTerms(text) : []) {
      problems.push(
        `${path}:${file.getLineAndCharacterOfPosition(node.getStart()).line + 1}: ${term}`,
      )
    }
    ts.forEachChild(node, visit)
  }
  visit(file)
  return problems
}

const sourceOf = (node) =>
  relative(root, node.getSourceFile().fileName).replace(/^dist\/(.*)\.d\.ts$/, 'src/$1.ts')

/** Of a declaration, its members, and the types that they name. */
function commentProblems(declaration, { checker, isOurs }, seen) {
  if (seen.has(declaration)) return []
  seen.add(declaration)
  const path = sourceOf(declaration)
  const problems = []
  const visit = (node) => {
    for (const comment of isAsked(path) ? (node.jsDoc?.slice(-1) ?? []) : []) {
      const name = node.name?.getText() ?? 'a declaration'
      problems.push(
        ...privateTerms(comment.getText()).map((term) => `${path}: comment of ${name}: ${term}`),
      )
    }
    if (ts.isTypeReferenceNode(node) || ts.isExpressionWithTypeArguments(node)) {
      const named = checker.getSymbolAtLocation(node.typeName ?? node.expression)
      const symbol = named?.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(named) : named
      for (const one of symbol && isOurs(symbol) ? symbol.declarations : []) {
        problems.push(...commentProblems(one, { checker, isOurs }, seen))
      }
    }
    ts.forEachChild(node, visit)
  }
  visit(ts.isVariableDeclaration(declaration) ? declaration.parent.parent : declaration)
  return problems
}

/** A feature function takes the node first. Drivers are features, too. */
function needsExample(entry, { name, symbol }) {
  const [first] = symbol.declarations
  if (isLowLevel(entry) || !ts.isFunctionDeclaration(first)) return false
  return first.parameters[0]?.name.getText() === 'node' || entry === `holdfast/drivers/${name}`
}

function apiProblems() {
  const api = publicApi(root)
  const seen = new Set()
  return api.entries.flatMap(({ path: entry, exported }) =>
    exported.flatMap((one) => {
      const { name, symbol, isValue } = one
      if (!api.isOurs(symbol)) return []
      const problems = symbol.declarations.flatMap((node) => commentProblems(node, api, seen))
      const path = sourceOf(symbol.declarations[0])
      if (!isValue || !isAsked(path)) return problems
      const tags = symbol.getJsDocTags(api.checker).map((tag) => tag.name)
      if (symbol.getDocumentationComment(api.checker).length === 0) {
        problems.push(`${path}: ${name} needs a doc comment that says what it is for`)
      }
      if (needsExample(entry, one) && !tags.includes('example')) {
        problems.push(`${path}: ${name} needs an @example`)
      }
      return problems
    }),
  )
}

const production = sourceFiles('src', 'examples/shop').filter(
  (path) => isAsked(path) && !isTest(path),
)
finish('wording', [
  ...new Set([...pageProblems(), ...production.flatMap(messageProblems), ...apiProblems()]),
])

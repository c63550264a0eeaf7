/**
 * The report of the public API: every import path, export and member, every command-line flag and every event, one on each
 * line. It guards the promise that a program of the last release keeps working.
 *
 *   node scripts/checks/api-report.mjs            updates tests/api/names.txt from the build
 *   node scripts/checks/api-report.mjs --check    fails if that file is out of date
 *   node scripts/checks/api-report.mjs --release  makes the build the last release, and empties the list of breaks
 *
 * `api-changes.mjs` has the labels of the lines, and decides which of them may vanish.
 */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { parseArgs } from 'node:util'
import ts from 'typescript'
import { finish, read, root } from '../sources.mjs'
import { compareApi, deliberateBreaks, newestSection } from './api-changes.mjs'
import { publicApi } from './public-api.mjs'

const snapshot = 'tests/api/names.txt'
const breakList = 'tests/api/breaks.txt'

const isDeprecated = ({ declarations = [] }) =>
  declarations.length > 0 && declarations.every((one) => ts.getJSDocDeprecatedTag(one))

/** @returns `{ line, isDeprecated }` for each export and member. */
function exportLines(folder) {
  const { entries, checker, isOurs } = publicApi(folder)

  /** The members of a union are those of all its parts; a union of strings has its values. */
  function membersOf(type) {
    if (type.isUnion()) return type.types.flatMap(membersOf)
    if (type.isStringLiteral()) return [{ suffix: ` = ${JSON.stringify(type.value)}` }]
    // Members of a mapped type have no declaration.
    const members = checker
      .getPropertiesOfType(type)
      .filter((one) => !one.declarations || isOurs(one))
    return members
      .filter(({ name }) => !/^(__@|#)/.test(name))
      .map((member) => ({ suffix: `.${member.name}`, member }))
  }

  /** An option that a release let users leave out must stay optional. */
  function optionalsOf(type) {
    return checker
      .getPropertiesOfType(type)
      .filter((member) => isOurs(member) && member.flags & ts.SymbolFlags.Optional)
      .map((member) => ({ suffix: `.${member.name} is optional`, member }))
  }

  function linesOf(path, { name, symbol, isValue }) {
    const parts = isValue ? [{ suffix: ' is a value' }] : []
    if (symbol.flags & ts.SymbolFlags.Type) {
      const type = checker.getDeclaredTypeOfSymbol(symbol)
      parts.push({ suffix: ' is a type' }, ...membersOf(type))
      if (name.endsWith('Options')) parts.push(...optionalsOf(type))
    }
    return parts.map(({ suffix, member }) => ({
      line: `${path} ${name}${suffix}`,
      isDeprecated: isDeprecated(symbol) || (member !== undefined && isDeprecated(member)),
    }))
  }

  return entries.flatMap(({ path, exported }) => exported.flatMap((one) => linesOf(path, one)))
}

const loaded = (folder, file) => import(pathToFileURL(join(folder, 'dist', file)).href)

async function eventLines(folder) {
  const { eventSections } = await loaded(folder, 'core/observability/event-catalogue.js')
  return Object.values(eventSections).flatMap((events) =>
    Object.keys(events).map((name) => `event ${name}`),
  )
}

async function commandLines(folder) {
  const { commands } = await loaded(folder, 'tools/cli/commands.js')
  const linesOf = ({ name, options = {} }) => [
    `command ${name}`,
    ...Object.keys(options).map((option) => `command ${name} --${option}`),
  ]
  return commands.flatMap(linesOf)
}

const { values: options } = parseArgs({
  options: { check: { type: 'boolean' }, release: { type: 'boolean' } },
})

const stored = read(snapshot)
const otherLines = [...(await eventLines(root)), ...(await commandLines(root))]
const { report, problems } = compareApi({
  stored,
  present: [...exportLines(root), ...otherLines.map((line) => ({ line, isDeprecated: false }))],
  breaks: deliberateBreaks(read(breakList)),
  changelog: newestSection(read('CHANGELOG.md')),
  isRelease: options.release === true,
})

if (options.check) {
  if (report !== stored) problems.push(`${snapshot} is out of date: npm run api`)
} else if (!options.release) {
  writeFileSync(join(root, snapshot), report)
} else if (problems.length === 0) {
  writeFileSync(join(root, snapshot), report)
  writeFileSync(join(root, breakList), read(breakList).replace(/^[^#].*\n?/gm, ''))
}
finish('public API', problems)

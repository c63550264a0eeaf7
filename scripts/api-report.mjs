/**
 * The report of the public API: every import path, export and member, every command-line flag and every event, one on each
 * line. It guards the promise that released programs keep working.
 *
 *   node scripts/api-report.mjs                   writes tests/api/current.txt from the build
 *   node scripts/api-report.mjs --check           fails if that file is out of date, or lacks a line of a release
 *   node scripts/api-report.mjs --release 0.3 DIR writes tests/api/0.3.txt from the built checkout in DIR
 */
import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import process from 'node:process'
import { pathToFileURL } from 'node:url'
import ts from 'typescript'
import { finish, root } from './sources.mjs'

const reports = join(root, 'tests/api')

function entryPoints(folder) {
  const { exports } = JSON.parse(readFileSync(join(folder, 'package.json'), 'utf8'))
  const typesOf = (target) => target.types ?? typesOf(target.import ?? target.default)
  return Object.entries(exports)
    .filter(([, target]) => typeof target === 'object')
    .map(([path, target]) => [`holdfast${path.slice(1)}`, join(folder, typesOf(target))])
}

function exportLines(folder) {
  const entries = entryPoints(folder)
  const program = ts.createProgram(
    entries.map(([, file]) => file),
    { module: ts.ModuleKind.NodeNext, target: ts.ScriptTarget.ESNext, strict: true, types: [] },
  )
  const checker = program.getTypeChecker()
  const isOurs = ({ declarations = [] }) =>
    declarations.some((one) => one.getSourceFile().fileName.startsWith(join(folder, 'dist')))

  /** The members of a union are those of all its parts; a union of strings has its values. */
  function membersOf(type) {
    if (type.isUnion()) return type.types.flatMap(membersOf)
    if (type.isStringLiteral()) return [` = ${JSON.stringify(type.value)}`]
    const members = checker.getPropertiesOfType(type).filter(isOurs)
    return members.filter(({ name }) => !/^(__@|#)/.test(name)).map(({ name }) => `.${name}`)
  }

  /** An option that a release let users leave out must stay optional. */
  function optionalsOf(type) {
    return checker
      .getPropertiesOfType(type)
      .filter((member) => isOurs(member) && member.flags & ts.SymbolFlags.Optional)
      .map(({ name }) => `.${name} is optional`)
  }

  function linesOf(exported) {
    const symbol =
      exported.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(exported) : exported
    const isTypeOnly = exported.declarations?.some(ts.isTypeOnlyImportOrExportDeclaration)
    const lines = symbol.flags & ts.SymbolFlags.Value && !isTypeOnly ? [' is a value'] : []
    if (symbol.flags & ts.SymbolFlags.Type) {
      const type = checker.getDeclaredTypeOfSymbol(symbol)
      lines.push(' is a type', ...membersOf(type))
      if (exported.name.endsWith('Options')) lines.push(...optionalsOf(type))
    }
    return lines.map((line) => exported.name + line)
  }

  return entries.flatMap(([path, file]) =>
    checker
      .getExportsOfModule(checker.getSymbolAtLocation(program.getSourceFile(file)))
      .flatMap(linesOf)
      .map((line) => `${path} ${line}`),
  )
}

/** Release 0.1 had neither table; `tests/compat` covers its flags. */
async function loaded(folder, file) {
  const path = join(folder, 'dist', file)
  return existsSync(path) ? import(pathToFileURL(path).href) : {}
}

async function eventLines(folder) {
  const { eventSections = {} } = await loaded(folder, 'observability/event-catalogue.js')
  return Object.values(eventSections).flatMap((events) =>
    Object.keys(events).map((name) => `event ${name}`),
  )
}

async function commandLines(folder) {
  const { commands = [] } = await loaded(folder, 'cli/commands.js')
  const linesOf = ({ name, options = {} }) => [
    `command ${name}`,
    ...Object.keys(options).map((option) => `command ${name} --${option}`),
  ]
  return commands.flatMap(linesOf)
}

async function reportOf(folder) {
  const lines = [
    ...exportLines(folder),
    ...(await eventLines(folder)),
    ...(await commandLines(folder)),
  ]
  return `${[...new Set(lines)].sort().join('\n')}\n`
}

const [mode, version, checkout] = process.argv.slice(2)
const current = join(reports, 'current.txt')
if (mode === '--release') {
  writeFileSync(join(reports, `${version}.txt`), await reportOf(resolve(checkout)))
} else {
  const report = await reportOf(root)
  if (mode !== '--check') writeFileSync(current, report)
  const present = new Set(report.split('\n'))
  const removed = readdirSync(reports)
    .filter((name) => /^\d.*\.txt$/.test(name))
    .flatMap((name) =>
      readFileSync(join(reports, name), 'utf8')
        .split('\n')
        .filter((line) => !present.has(line))
        .map((line) => `release ${name.slice(0, -4)} had this; restore and deprecate it: ${line}`),
    )
  const isStale = readFileSync(current, 'utf8') !== report
  finish('public API', [
    ...removed,
    ...(isStale ? ['tests/api/current.txt is out of date: npm run api'] : []),
  ])
}

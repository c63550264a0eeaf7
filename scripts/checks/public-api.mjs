/**
 * The built package as the compiler sees it: its entry points and what each exports.
 */
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import ts from 'typescript'
import { chunkName, entryFiles } from '../build/package/layout.mjs'

/** A checkout also has one declaration file for each module, whose path names its source. */
function unbundled(folder, types) {
  const file = entryFiles.find((path) => types === `./dist/esm/${chunkName(path)}.d.ts`)
  const single = file && join(folder, 'dist', file.replace(/js$/, 'd.ts'))
  return single && existsSync(single) ? single : join(folder, types)
}

function entryPoints(folder) {
  const { exports } = JSON.parse(readFileSync(join(folder, 'package.json'), 'utf8'))
  const typesOf = (target) => target.types ?? typesOf(target.import ?? target.default)
  return Object.entries(exports)
    .filter(([, target]) => typeof target === 'object')
    .map(([path, target]) => [`holdfast${path.slice(1)}`, unbundled(folder, typesOf(target))])
}

/** For authors of drivers, protocols and checkers. */
export const isLowLevel = (path) =>
  /^holdfast\/(ports|primitives|protocols|protocol-hosts|runtime|verification|cli|testing\/simulator)\b/.test(
    path,
  )

/** @returns `entries` of `{ path, file, exported }`, where `exported` has `{ name, symbol, isValue }`. */
export function publicApi(folder) {
  const points = entryPoints(folder)
  const program = ts.createProgram(
    points.map(([, file]) => file),
    { module: ts.ModuleKind.NodeNext, target: ts.ScriptTarget.ESNext, strict: true, types: [] },
  )
  const checker = program.getTypeChecker()

  function described(alias) {
    const symbol = alias.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(alias) : alias
    const isTypeOnly = alias.declarations?.some(ts.isTypeOnlyImportOrExportDeclaration)
    return {
      name: alias.name,
      symbol,
      isValue: Boolean(symbol.flags & ts.SymbolFlags.Value) && !isTypeOnly,
    }
  }

  const entries = points.map(([path, file]) => {
    const module = checker.getSymbolAtLocation(program.getSourceFile(file))
    return { path, file, exported: checker.getExportsOfModule(module).map(described) }
  })
  const isOurs = ({ declarations = [] }) =>
    declarations.some((one) => one.getSourceFile().fileName.startsWith(join(folder, 'dist')))
  return { entries, checker, isOurs }
}

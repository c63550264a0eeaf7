/** Type-checks a user's files against the built declarations, with `strict` and no other settings. */
import { join } from 'node:path'
import ts from 'typescript'

const options: ts.CompilerOptions = {
  strict: true,
  module: ts.ModuleKind.NodeNext,
  target: ts.ScriptTarget.ESNext,
  types: ['node'],
  skipLibCheck: true,
  noEmit: true,
}

/** @returns the compiler's messages for each source. The files are never written. */
export function compile(sources: readonly string[]): string[] {
  const paths = sources.map((_, index) => join(import.meta.dirname, `program-${index}.mts`))
  const host = ts.createCompilerHost(options)
  host.readFile = (path) => sources[paths.indexOf(join(path))] ?? ts.sys.readFile(path)
  const program = ts.createProgram(paths, options, host)
  return paths.map((path) => {
    const file = program.getSourceFile(path)
    return [...program.getSyntacticDiagnostics(file), ...program.getSemanticDiagnostics(file)]
      .map(({ messageText }) => ts.flattenDiagnosticMessageText(messageText, '\n'))
      .join('\n')
  })
}

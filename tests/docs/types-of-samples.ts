/**
 * Type-checks code blocks against the declarations of the built package. Each is a file that only the compiler sees.
 */
import { join } from 'node:path'
import ts from 'typescript'
import { read, root, type Sample } from './samples.ts'

/**
 * JavaScript does not declare the types of payloads, so only these errors count there: names, exports, modules, members and
 * options that do not exist, and calls with too many or too few arguments.
 */
const checkedInJavaScript: ReadonlySet<number> = new Set([
  2304, 2305, 2307, 2353, 2551, 2552, 2554, 2561, 2724,
])

const options: ts.CompilerOptions = {
  target: ts.ScriptTarget.ES2023,
  module: ts.ModuleKind.NodeNext,
  lib: ['lib.es2023.d.ts', 'lib.esnext.disposable.d.ts'],
  types: ['node'],
  strict: true,
  skipLibCheck: true,
  experimentalDecorators: true,
  allowImportingTsExtensions: true,
  noEmit: true,
  allowJs: true,
  checkJs: true,
}

const exported = [
  ...read('tests/api/names.txt').matchAll(/^\S+ (\S+) (\w+) is a (?:value|type)$/gm),
]

/**
 * An `@example` takes a name from the entry point of its own folder, or else from the first that exports it. `Order` is the one
 * of `surroundings.ts`.
 */
function importsOf({ place, code }: Sample): string {
  const isOwn = (path: string): boolean =>
    place.includes(`${path.replace('holdfast', '')}/`) && path !== 'holdfast'
  const lines = [...new Set(code.match(/(?<![.\w'])[A-Za-z]\w*/g))].flatMap((name) => {
    const isDeclared = new RegExp(
      `\\b(const|let|function|class|interface|type|import) (\\{[^}]*)?\\b${name}\\b`,
    ).test(code)
    const paths = exported.filter((line) => line[2] === name).map(([, path]) => path)
    if (isDeclared || name === 'Order' || paths.length === 0) return []
    return [`import { ${name} } from '${paths.find(isOwn) ?? paths[0]}'`]
  })
  return lines.join('\n')
}

/** @returns one line for each mistake, with the place of its block. */
export function typeErrors(blocks: readonly Sample[]): readonly string[] {
  const texts = new Map<string, string>()
  const files = blocks.map((block) => {
    const { place, language, code, given } = block
    const name = join(root, 'tests/docs', `${place.replace(/\W/g, '-')}.${language}`)
    const around = /\.ts:\d+$/.test(place) ? importsOf(block) : given
    // JavaScript has no `declare`, so there the given names have no types.
    const names = [...around.matchAll(/declare (?:const|function|class) (\w+)/g)]
    const untyped = names.map(([, one]) => `/** @type {?} */ var ${one}`).join('\n')
    texts.set(name, `${code}\n${language === 'ts' ? around : untyped}\nexport {}\n`)
    return { name, block }
  })
  const host = ts.createCompilerHost(options)
  const { fileExists, readFile } = host
  host.fileExists = (name) => texts.has(name) || fileExists(name)
  host.readFile = (name) => texts.get(name) ?? readFile(name)
  const surroundings = join(root, 'tests/docs/surroundings.ts')
  const program = ts.createProgram([surroundings, ...texts.keys()], options, host)
  return files.flatMap(({ name, block: { place, language } }) => {
    const source = program.getSourceFile(name)
    const semantic = program
      .getSemanticDiagnostics(source)
      .filter(({ code }) => language === 'ts' || checkedInJavaScript.has(code))
    return [...program.getSyntacticDiagnostics(source), ...semantic].map(
      ({ messageText }) => `${place} ${ts.flattenDiagnosticMessageText(messageText, ' ')}`,
    )
  })
}

/**
 * The public API, read from the sources: what each import path exports, and the types that those exports name.
 */
import { dirname, join, relative } from 'node:path'
import ts from 'typescript'
import { commentOf, signature, sourceText } from './comments.mjs'

/** Types of other packages are only printed, so they are not loaded. */
export function programOf(files) {
  const options = {
    target: ts.ScriptTarget.ESNext,
    lib: ['lib.esnext.d.ts'],
    strict: true,
    types: [],
  }
  const host = ts.createCompilerHost(options, true)
  host.resolveModuleNameLiterals = (literals, from) =>
    literals.map(({ text }) => ({
      resolvedModule: /^\..*\.ts$/.test(text)
        ? { resolvedFileName: join(dirname(from), text), extension: '.ts' }
        : undefined,
    }))
  return ts.createProgram(files, options, host)
}

const isOurs = (node) => !node.getSourceFile().fileName.includes('/node_modules/')
const isHidden = (node) =>
  ts.getCombinedModifierFlags(node) & ts.ModifierFlags.NonPublicAccessibilityModifier ||
  (node.name && (ts.isPrivateIdentifier(node.name) || ts.isComputedPropertyName(node.name))) ||
  (node.type?.kind === ts.SyntaxKind.NeverKeyword && !ts.isFunctionLike(node))
const isMethod = (node) => ts.isMethodSignature(node) || ts.isMethodDeclaration(node)
/** A member of a mapped type, such as a port among the options of `holdfast`, is declared by that type. */
const declarationsOf = (symbol) =>
  symbol.declarations ?? [symbol.links?.mappedType?.declaration ?? []].flat()
const unique = (list) => [...new Set(list)]
const namedTypes = ts.SymbolFlags.Interface | ts.SymbolFlags.TypeAlias | ts.SymbolFlags.Class

/** Such an overload only steers the compiler's inference or its error message. Another one describes the same call. */
const isInternalOverload = (node) =>
  node.parameters?.some(
    ({ dotDotDotToken, name, type }) =>
      (dotDotDotToken && name.text === 'none') || type?.typeName?.text === 'LastResort',
  )

/** Without the implementation of overloads, and without deprecated and internal overloads if others remain. */
function current(declarations) {
  const visible = declarations.filter((one) => !one.body || declarations.every(({ body }) => body))
  const kept = visible.filter((one) => !commentOf(one).isDeprecated && !isInternalOverload(one))
  return kept.length > 0 ? kept : visible
}

/**
 * @param entries `{ path, file }` for each import path.
 * @returns `modules` of `{ path, file, values, types }`. A value, a type and a member each have `name`, `text`, `place`, and `uses`:
 * the types that they name.
 */
export function readApi(program, root, entries) {
  const checker = program.getTypeChecker()
  const types = new Map()
  const resolved = (symbol) =>
    symbol?.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(symbol) : symbol

  function described(name, declarations) {
    const comments = declarations.map((one) =>
      commentOf(ts.isMappedTypeNode(one) ? ts.findAncestor(one, ts.isStatement) : one),
    )
    const file = declarations[0].getSourceFile()
    const { line } = file.getLineAndCharacterOfPosition(declarations[0].getStart())
    return {
      name,
      place: `${relative(root, file.fileName)}:${line + 1}`,
      text: unique(comments.map(({ text }) => text))
        .join(' ')
        .trim(),
      defaultValue: comments.find((one) => one.defaultValue)?.defaultValue,
      isDeprecated: comments.every((one) => one.isDeprecated),
    }
  }

  /** A use is `isInput` if the caller supplies the value. Each parameter list turns the direction around. */
  function usesIn(node, isInput = false) {
    if (ts.isBlock(node)) return []
    const uses = []
    if (ts.isTypeReferenceNode(node)) {
      const symbol = resolved(checker.getSymbolAtLocation(node.typeName))
      if (symbol?.flags & namedTypes && symbol.declarations?.every(isOurs)) {
        const type = typeOf(symbol)
        type.isOptions ||= node.parent.name?.text === 'options' && ts.isParameter(node.parent)
        uses.push({ type, isInput })
      }
    }
    ts.forEachChild(node, (child) => {
      if (child !== node.initializer) uses.push(...usesIn(child, isInput !== ts.isParameter(child)))
    })
    return uses
  }

  /** The members of a union are those of all its parts. */
  function membersOf(type, prefix = '') {
    const parts = (type.isUnion() ? type.types : [type])
      .map((part) => checker.getPropertiesOfType(part))
      .map((all) =>
        all.filter((one) => declarationsOf(one).some((node) => isOurs(node) && !isHidden(node))),
      )
      .filter((all) => all.length > 0)
    return unique(parts.flat().map(({ name }) => name)).flatMap((name) => {
      const symbols = parts.flat().filter((one) => one.name === name)
      const declarations = current(unique(symbols.flatMap(declarationsOf)))
      const methods = declarations.filter(isMethod)
      const member = {
        ...described(prefix + name, declarations),
        isOptional:
          symbols.length < parts.length ||
          symbols.some(({ flags }) => flags & ts.SymbolFlags.Optional),
        type: unique(declarations.map(typeText)).join(' | '),
        signatures: unique(methods.map((one) => signature(prefix + name, one))),
        calls: unique(methods.map((one) => signature(prefix + name, one, false))),
        uses: declarations.flatMap((one) => usesIn(one)),
      }
      // An overriding member has the comment of the one that it overrides.
      member.text ||= ts
        .displayPartsToString(symbols[0].getDocumentationComment(checker))
        .replace(/\s+/g, ' ')
      return [member, ...declarations.flatMap((one) => inlineMembers(one, `${member.name}.`))]
    })
  }

  function typeText(node) {
    if (isMethod(node)) return signature('', node)
    return node.type ? sourceText(node.type) : checker.typeToString(checker.getTypeAtLocation(node))
  }

  /** The printed type already shows the members of an unnamed object, so only those with a comment get a row. */
  function inlineMembers(node, prefix) {
    if (ts.isTypeLiteralNode(node)) {
      return membersOf(checker.getTypeAtLocation(node), prefix).filter(({ text }) => text !== '')
    }
    const inner = node.parameters ?? node.types ?? [node.type ?? node.elementType]
    return inner.filter(Boolean).flatMap((one) => inlineMembers(one, prefix))
  }

  /** Splits an intersection, and omits the interfaces that hold only internal overloads. */
  function publicParts(node) {
    if (!ts.isIntersectionTypeNode(node)) return [node]
    return node.types.filter((part) => {
      const members = checker.getTypeAtLocation(part).getProperties().flatMap(declarationsOf)
      return members.length === 0 || !members.every(isInternalOverload)
    })
  }

  function typeOf(symbol) {
    if (types.has(symbol)) return types.get(symbol)
    const { declarations } = symbol
    const type = {
      ...described(symbol.name, declarations),
      isOptions: /Options$/.test(symbol.name),
    }
    types.set(symbol, type)
    const declared = checker.getDeclaredTypeOfSymbol(symbol)
    const definitions = declarations.flatMap((one) =>
      ts.isTypeAliasDeclaration(one)
        ? [one.type]
        : (one.members ?? []).filter(({ name, body }) => !name && !body),
    )
    type.isUnion = declared.isUnion()
    type.members = membersOf(declared)
    // A list of strings is spelled out, because its definition can be `keyof typeof table`.
    const isList = type.isUnion && declared.types.every((one) => one.isStringLiteral())
    type.signatures = isList
      ? [
          declared.types
            .map(({ value }) => `'${value}'`)
            .sort()
            .join(' | '),
        ]
      : definitions.map((one) => publicParts(one).map(sourceText).join(' & '))
    type.uses = [
      ...definitions.flatMap(publicParts).flatMap((one) => usesIn(one)),
      ...type.members.flatMap(({ uses }) => uses),
    ]
    return type
  }

  function exportedValue(name, symbol) {
    const calls = checker
      .getTypeOfSymbol(symbol)
      .getCallSignatures()
      .map(({ declaration }) => declaration)
    const isFunction = calls.length > 0
    const overloads = current(isFunction ? calls : symbol.declarations)
    const print = (one) => (isFunction ? signature(name, one) : `${name}: ${typeText(one)}`)
    const declarations = overloads.filter(
      (one, index) => overloads.map(print).indexOf(print(one)) === index,
    )
    const ofCalls = described(name, declarations)
    const ofSymbol = described(name, symbol.declarations)
    return {
      ...(ofCalls.text === '' || ofSymbol.isDeprecated ? ofSymbol : ofCalls),
      isFunction,
      signatures: declarations.map(print),
      overloadTexts: declarations.map((one) => commentOf(one).text),
      isOptions: isFunction,
      members: declarations
        .flatMap((one) => inlineMembers(one, ''))
        .filter((one, index, all) => all.findIndex(({ name }) => name === one.name) === index),
      uses: declarations.flatMap((one) => usesIn(one)),
    }
  }

  return entries.map(({ path, file }) => {
    const exported = checker
      .getExportsOfModule(checker.getSymbolAtLocation(program.getSourceFile(join(root, file))))
      .map((alias) => [alias.name, resolved(alias)])
      .sort(([one], [other]) => one.localeCompare(other, 'en'))
    const having = (flags) => exported.filter(([, symbol]) => symbol.flags & flags)
    return {
      path,
      file,
      values: having(ts.SymbolFlags.Function | ts.SymbolFlags.Variable)
        .filter(([, { flags }]) => !(flags & namedTypes))
        .map((one) => exportedValue(...one)),
      types: having(namedTypes).map(([name, symbol]) => ({ name, type: typeOf(symbol) })),
    }
  })
}

/**
 * Every function and option needs a comment, and so does every method of an object that Holdfast hands out. Methods that the caller
 * supplies, such as those of a Redis client, and plain fields of results may do with their type.
 */
export function undescribed(modules) {
  const problems = new Map()
  const seen = { true: new Set(), false: new Set() }
  const demand = ({ text, place }, name) =>
    text === '' && problems.set(place, `${place}: ${name} needs a doc comment`)

  function visit(owner, isInput) {
    if (owner.isDeprecated || seen[isInput].has(owner)) return
    seen[isInput].add(owner)
    // A union of the shapes of several clients is described as a whole.
    const isHandle = !isInput && !(owner.isUnion && owner.text !== '')
    for (const member of owner.members) {
      if (owner.isOptions || (isHandle && member.calls.length > 0))
        demand(member, `${owner.name}.${member.name}`)
    }
    for (const use of owner.uses) visit(use.type, isInput !== use.isInput)
  }

  for (const { values, types } of modules) {
    for (const value of values) {
      demand(value, value.name)
      visit(value, false)
    }
    for (const { type } of types) if (type.isOptions) visit(type, true)
  }
  return [...problems.values()].sort()
}

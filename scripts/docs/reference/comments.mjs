/**
 * Doc comments and declarations as one line of Markdown, which fits in a table.
 */
import ts from 'typescript'

const outsideCode = (text, change) =>
  text
    .split(/(`[^`]*`)/)
    .map((part, index) => (index % 2 === 0 ? change(part) : part))
    .join('')

function markdown(comment) {
  const text = (ts.getTextOfJSDocComment(comment) ?? '')
    .replace(/```\w*([\s\S]*?)```/g, (_, code) => `\`${code.trim()}\``)
    .replace(/\{@link ([^}]*?) ?\}/g, '`$1`')
    .replace(/\s+/g, ' ')
  return outsideCode(text.trim(), (prose) =>
    prose.replace(/(?<=\d)_(?=\d{3})/g, ',').replaceAll('<', '&lt;'),
  )
}

function tagSentence(tag) {
  const text = markdown(tag.comment)
  if (ts.isJSDocParameterTag(tag)) return `\`${tag.name.getText()}\`: ${text}`
  if (ts.isJSDocReturnTag(tag))
    return `Returns ${text.replace(/^[A-Z](?=[a-z ])/, (first) => first.toLowerCase())}`
  if (ts.isJSDocDeprecatedTag(tag)) return `Deprecated. ${text}`
  if (!ts.isJSDocThrowsTag(tag)) return ''
  return tag.typeExpression
    ? `Throws \`${tag.typeExpression.type.getText()}\`: ${text}`
    : `Throws ${text}`
}

/** A default is a `@defaultValue`, or a sentence that starts with "Default".
 * @returns `text` with the tags as sentences, `defaultValue`, and `isDeprecated`. */
export function commentOf(declaration) {
  const comment = ts.getJSDocCommentsAndTags(declaration).findLast(ts.isJSDoc)
  const tags = comment?.tags ?? []
  const tagged = tags.find(({ tagName }) => tagName.text === 'defaultValue')
  const body = markdown(comment?.comment)
  const [sentence = '', inProse] =
    (!tagged && /(?:\. Default:?|[,;] default) (.*?)(?=\. [A-Z`\d]|\.$)/.exec(body)) || []
  const defaultValue = tagged ? markdown(tagged.comment) : inProse
  return {
    text: [body.replace(sentence, ''), ...tags.map(tagSentence)].filter(Boolean).join(' '),
    defaultValue: defaultValue?.replace(/^('[^']*'|true|false)$/, '`$1`'),
    isDeprecated: tags.some(ts.isJSDocDeprecatedTag),
  }
}

/** A type that the file imports under another name is printed with its own. */
function substituteNode(_hint, node) {
  const isTypeName = ts.isIdentifier(node) && ts.isTypeReferenceNode(node.parent)
  const [local] = (isTypeName && node.getSourceFile().locals?.get(node.text)?.declarations) || []
  return local?.propertyName ?? node
}

const printer = ts.createPrinter({ removeComments: true }, { substituteNode })

export const sourceText = (node) =>
  printer
    .printNode(ts.EmitHint.Unspecified, node, node.getSourceFile())
    .replace(/\s+/g, ' ')
    .replaceAll('readonly ', '')
    .replaceAll('; }', ' }')

/** `name(key: string, options?: Waiting): Promise<void>`, or without types `name(key, options?)`. */
export function signature(name, { parameters, type }, hasTypes = true) {
  const typed = (node) => (hasTypes && node ? `: ${sourceText(node)}` : '')
  const list = parameters.map((one) => {
    const label = ts.isIdentifier(one.name) ? one.name.text : 'options'
    const mark = one.questionToken || one.initializer ? '?' : ''
    return `${one.dotDotDotToken ? '...' : ''}${label}${mark}${typed(one.type)}`
  })
  return `${name}(${list.join(', ')})${typed(type)}`
}

/**
 * The content of a document for any generation, from the layout that is stored with it.
 */

import { errorFields } from '../../../core/errors/describe-error.ts'
import { requireLength } from '../../../core/options/arguments.ts'
import type { IndexedDocument } from '../../../core/ports/search/search-store.ts'
import type { StoredValue } from '../../../core/values/versioned.ts'
import { extractContent } from '../documents.ts'
import { documentLengthMax } from '../fields.ts'
import type { IndexLayout } from '../layout.ts'
import { loadAnalysis } from '../text/analysis.ts'
import type { TextAnalysis } from '../text/types.ts'
import type { IndexContext } from './context.ts'
import type { Generation } from './generations.ts'

export type PreparedDocument = Omit<IndexedDocument, 'id' | 'version'>

export interface EncodedDocument {
  readonly body: string
  /** As a search will return it, with the schema's defaults. */
  readonly document: unknown
}

export const tombstone: PreparedDocument = { body: '', words: [], values: {} }

const analyses = new Map<string, TextAnalysis>()

export async function analysisOf({ format, language }: IndexLayout): Promise<TextAnalysis> {
  const key = `${format} ${language}`
  const analysis = analyses.get(key) ?? (await loadAnalysis(format, language))
  analyses.set(key, analysis)
  return analysis
}

/** Copies the document within the call, and rejects one that could not be read back. */
export async function encodeDocument(
  { values }: Pick<IndexContext, 'values'>,
  id: string,
  input: unknown,
): Promise<EncodedDocument> {
  return checkDocument({ values }, id, await values.store(input))
}

/** The second half of `encodeDocument`, for a write that waits between the two. */
export async function checkDocument(
  { values }: Pick<IndexContext, 'values'>,
  id: string,
  stored: StoredValue,
): Promise<EncodedDocument> {
  const body = JSON.stringify(stored)
  requireLength(`document "${id}" as JSON`, body, documentLengthMax)
  return { body, document: await values.read(stored) }
}

/** @throws {InvalidArgumentError} a field holds something else than its kind. */
export async function strictContent(
  layout: IndexLayout,
  { body, document }: EncodedDocument,
): Promise<PreparedDocument> {
  return { body, ...extractContent(layout.fields, await analysisOf(layout), document) }
}

/** For a document that another definition has accepted. It may be the only copy, so it loses only the fields that do not fit. */
export async function lenientContent(
  context: IndexContext,
  generation: Generation,
  id: string,
  { body, document }: EncodedDocument,
): Promise<PreparedDocument> {
  const { fields } = generation.layout
  const analysis = await analysisOf(generation.layout)
  try {
    return { body, ...extractContent(fields, analysis, document) }
  } catch (error) {
    reportIncomplete(context, generation, id, error)
  }
  const fitting = [...fields].filter((field) => {
    try {
      return extractContent(new Map([field]), analysis, document)
    } catch {
      return false // Reported above.
    }
  })
  return { body, ...extractContent(new Map(fitting), analysis, document) }
}

/** Reads a stored body. One that this process cannot read is indexed as its plain JSON. */
export async function storedContent(
  context: IndexContext,
  generation: Generation,
  { id, body }: Pick<IndexedDocument, 'id' | 'body'>,
): Promise<PreparedDocument> {
  if (body === '') return tombstone
  const stored = JSON.parse(body)
  const document = await context.values.read(stored).catch((error: unknown) => {
    reportIncomplete(context, generation, id, error)
    return stored.value
  })
  return lenientContent(context, generation, id, { body, document })
}

function reportIncomplete(
  { node, name }: IndexContext,
  { number }: Generation,
  id: string,
  error: unknown,
): void {
  node.observer.event('searchDocumentIncomplete', {
    index: name,
    generation: number,
    id,
    ...errorFields(error),
  })
}

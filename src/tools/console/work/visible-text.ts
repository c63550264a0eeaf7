/**
 * Users' keys as text for a page or a terminal.
 */

/**
 * Escapes the characters that control a terminal, break a line or reverse the direction of text. The escapes are those of JSON,
 * so a line of JSON keeps its value.
 */
export function visibleText(text: string): string {
  return text.replace(
    /[\p{Cc}\p{Cs}\p{Zl}\p{Zp}\p{Bidi_Control}]/gu,
    (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`,
  )
}

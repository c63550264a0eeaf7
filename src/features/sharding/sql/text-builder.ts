/** Joins many short strings. With `+=` or one array, each would take 40 bytes or more until the end. */

const piecesMax = 2_048

export class TextBuilder {
  #text = ''
  #pieces: string[] = []

  add(piece: string): void {
    this.#pieces.push(piece)
    if (this.#pieces.length < piecesMax) return
    this.#text += this.#pieces.join('')
    this.#pieces = []
  }

  toString(): string {
    return this.#text + this.#pieces.join('')
  }
}

/**
 * ObjectStore keeps bytes under keys, in a bucket or a folder. An object appears whole or not at all, and never changes.
 *
 * Keys are names between slashes. Not guaranteed: that bytes stay as they were written. Readers need checksums.
 */
export interface ObjectStore {
  /** A display name that is the same in all processes, such as `s3://backups`. */
  readonly location: string
  /** Durable when it returns. @returns `false` if the key is taken, perhaps by an earlier attempt of this call. */
  create(key: string, bytes: Uint8Array): Promise<boolean>
  /** Reads an object, or returns `undefined` if it does not exist. */
  get(key: string): Promise<Uint8Array | undefined>
  /** Lists the base names of the keys in a folder that has no subfolders, in any order. */
  list(folder: string): AsyncIterable<string>
  /** Safe to repeat. */
  delete(key: string): Promise<void>
}

/** Implemented by `s3()` and `files()`. */
export interface ObjectStorage {
  /** Opens the storage for reading and writing objects. */
  objectStore(): Promise<ObjectStore>
}

/** Files that another program has written, read in ranges: the input of a job. */
export interface FileSource {
  /** The files that match a glob pattern, in no order. */
  find(pattern: string): AsyncIterable<SourceFile>
  /** The files up to `depthMax` levels below the folders that match a pattern. Without it, `find` is called for each level. */
  findBelow?(folders: string, depthMax: number): AsyncIterable<SourceFile>
  /**
   * @param length 1 or more, and within the file.
   * @returns `undefined` if the file is gone, or is no longer of this revision.
   */
  read(file: SourceFile, position: number, length: number): Promise<Uint8Array | undefined>
}

export interface SourceFile {
  readonly path: string
  readonly sizeBytes: number
  readonly revision: string
}

/** Implemented by `s3()`. */
export interface FileStorage {
  /** Opens the storage as a source of input files. */
  fileSource(): Promise<FileSource>
}

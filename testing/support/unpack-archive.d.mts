export function unpackArchive(archive: string, directory: string, options?: { readonly only?: string }): void;

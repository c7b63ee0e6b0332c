// Encodes and reads the few Protobuf fields that the load needs, so that it has no dependencies.
package main

import (
	"encoding/binary"
	"slices"
)

// nested encodes a field that has a length. Here and in number, the field's number is below 16.
func nested(field byte, parts ...[]byte) []byte {
	content := slices.Concat(parts...)
	return append(binary.AppendUvarint([]byte{field<<3 | 2}, uint64(len(content))), content...)
}

func number(field byte, value uint64) []byte {
	return binary.AppendUvarint([]byte{field << 3}, value)
}

// resource encodes the name of a topic or a group.
func resource(field byte, name string) []byte {
	return nested(field, nested(2, []byte(name)))
}

// find follows a path of field numbers, and returns the content of the last field, or nil.
// It knows only varints and fields with a length.
func find(message []byte, path ...uint64) []byte {
	if len(path) == 0 {
		return message
	}
	for len(message) > 0 {
		key, keySize := binary.Uvarint(message)
		value, size := binary.Uvarint(message[keySize:])
		begin, end := keySize, keySize+size
		if key&7 == 2 {
			begin, end = end, end+int(value)
		}
		if key>>3 == path[0] {
			return find(message[begin:end], path[1:]...)
		}
		message = message[end:]
	}
	return nil
}

func findNumber(message []byte, path ...uint64) uint64 {
	value, _ := binary.Uvarint(find(message, path...))
	return value
}

from tests.unit.proxy.rig import rig

__all__ = ["rig"]
